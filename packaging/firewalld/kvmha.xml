<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>kvmha</short>
  <description>Between the nodes of a kvmha cluster: corosync, pcsd, libvirt with TLS, the memory of guests that migrate, and DRBD on its usual ports.</description>
  <port protocol="udp" port="5405-5412"/>
  <port protocol="tcp" port="2224"/>
  <port protocol="tcp" port="16514"/>
  <port protocol="tcp" port="49152-49215"/>
  <port protocol="tcp" port="7788-7899"/>
</service>
