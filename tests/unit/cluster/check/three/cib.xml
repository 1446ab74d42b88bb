<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
        <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="freeze"/>
        <nvpair id="cib-bootstrap-options-start-failure-is-fatal" name="start-failure-is-fatal" value="false"/>
        <nvpair id="cib-bootstrap-options-migration-limit" name="migration-limit" value="2"/>
        <nvpair id="cib-bootstrap-options-load-threshold" name="load-threshold" value="1000%"/>
        <nvpair id="cib-bootstrap-options-transition-delay" name="transition-delay" value="250ms"/>
        <nvpair id="cib-bootstrap-options-have-watchdog" name="have-watchdog" value="false"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1"/>
      <node id="2" uname="n2"/>
      <node id="3" uname="n3"/>
    </nodes>
    <resources>
      <primitive id="fence-n1" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-n1-instance_attributes">
          <nvpair id="fence-n1-list" name="pcmk_host_list" value="n1"/>
          <nvpair id="fence-n1-ip" name="ip" value="10.77.9.11"/>
        </instance_attributes>
        <operations>
          <op id="fence-n1-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="fence-n2" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-n2-instance_attributes">
          <nvpair id="fence-n2-list" name="pcmk_host_list" value="n2"/>
          <nvpair id="fence-n2-ip" name="ip" value="10.77.9.12"/>
        </instance_attributes>
        <operations>
          <op id="fence-n2-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="fence-n3" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-n3-instance_attributes">
          <nvpair id="fence-n3-list" name="pcmk_host_list" value="n3"/>
          <nvpair id="fence-n3-ip" name="ip" value="10.77.9.13"/>
        </instance_attributes>
        <operations>
          <op id="fence-n3-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="power-n1" class="stonith" type="fence_apc_snmp">
        <instance_attributes id="power-n1-instance_attributes">
          <nvpair id="power-n1-map" name="pcmk_host_map" value="n1:1"/>
          <nvpair id="power-n1-ip" name="ip" value="10.77.9.100"/>
          <nvpair id="power-n1-plug" name="plug" value="1"/>
        </instance_attributes>
        <operations>
          <op id="power-n1-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="power-n2" class="stonith" type="fence_apc_snmp">
        <instance_attributes id="power-n2-instance_attributes">
          <nvpair id="power-n2-map" name="pcmk_host_map" value="n2:2"/>
          <nvpair id="power-n2-ip" name="ip" value="10.77.9.100"/>
          <nvpair id="power-n2-plug" name="plug" value="2"/>
        </instance_attributes>
        <operations>
          <op id="power-n2-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="power-n3" class="stonith" type="fence_apc_snmp">
        <instance_attributes id="power-n3-instance_attributes">
          <nvpair id="power-n3-map" name="pcmk_host_map" value="n3:3"/>
          <nvpair id="power-n3-ip" name="ip" value="10.77.9.100"/>
          <nvpair id="power-n3-plug" name="plug" value="3"/>
        </instance_attributes>
        <operations>
          <op id="power-n3-monitor" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
        <instance_attributes id="web1-instance_attributes">
          <nvpair id="web1-config" name="config" value="/etc/kvmha/guests/web1.xml"/>
          <nvpair id="web1-transport" name="migration_transport" value="tls"/>
          <nvpair id="web1-suffix" name="migration_network_suffix" value="-mig"/>
        </instance_attributes>
        <meta_attributes id="web1-meta_attributes">
          <nvpair id="web1-allow-migrate" name="allow-migrate" value="true"/>
          <nvpair id="web1-priority" name="priority" value="1"/>
        </meta_attributes>
        <operations>
          <op id="web1-start" name="start" interval="0s" timeout="90s"/>
          <op id="web1-stop" name="stop" interval="0s" timeout="90s"/>
          <op id="web1-monitor" name="monitor" interval="10s" timeout="30s"/>
          <op id="web1-migrate_to" name="migrate_to" interval="0s" timeout="120s"/>
          <op id="web1-migrate_from" name="migrate_from" interval="0s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="web2" class="ocf" provider="kvmha" type="VirtualDomain">
        <instance_attributes id="web2-instance_attributes">
          <nvpair id="web2-config" name="config" value="/etc/kvmha/guests/web2.xml"/>
          <nvpair id="web2-transport" name="migration_transport" value="tls"/>
          <nvpair id="web2-suffix" name="migration_network_suffix" value="-mig"/>
        </instance_attributes>
        <meta_attributes id="web2-meta_attributes">
          <nvpair id="web2-allow-migrate" name="allow-migrate" value="true"/>
          <nvpair id="web2-priority" name="priority" value="1"/>
        </meta_attributes>
        <operations>
          <op id="web2-start" name="start" interval="0s" timeout="90s"/>
          <op id="web2-stop" name="stop" interval="0s" timeout="90s"/>
          <op id="web2-monitor" name="monitor" interval="10s" timeout="30s"/>
          <op id="web2-migrate_to" name="migrate_to" interval="0s" timeout="120s"/>
          <op id="web2-migrate_from" name="migrate_from" interval="0s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="vip" class="ocf" provider="kvmha" type="FloatingIP">
        <instance_attributes id="vip-instance_attributes">
          <nvpair id="vip-ip" name="ip" value="10.77.0.100"/>
          <nvpair id="vip-cidr_netmask" name="cidr_netmask" value="24"/>
        </instance_attributes>
        <meta_attributes id="vip-meta_attributes">
          <nvpair id="vip-critical" name="critical" value="false"/>
        </meta_attributes>
        <operations>
          <op id="vip-start" name="start" interval="0s" timeout="20s"/>
          <op id="vip-stop" name="stop" interval="0s" timeout="20s"/>
          <op id="vip-monitor" name="monitor" interval="10s" timeout="20s"/>
        </operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_location id="fence-n1-not-on-n1" rsc="fence-n1" node="n1" score="-INFINITY"/>
      <rsc_location id="fence-n2-not-on-n2" rsc="fence-n2" node="n2" score="-INFINITY"/>
      <rsc_location id="fence-n3-not-on-n3" rsc="fence-n3" node="n3" score="-INFINITY"/>
      <rsc_location id="web1-prefers-n1" rsc="web1" node="n1" score="100"/>
      <rsc_location id="web2-prefers-n2" rsc="web2" node="n2" score="100"/>
      <rsc_colocation id="vip-with-web1" rsc="vip" with-rsc="web1" score="INFINITY"/>
      <rsc_order id="web1-then-vip" first="web1" then="vip" kind="Mandatory"/>
    </constraints>
    <fencing-topology>
      <fencing-level id="fl-n1-1" target="n1" index="1" devices="fence-n1"/>
      <fencing-level id="fl-n1-2" target="n1" index="2" devices="power-n1"/>
      <fencing-level id="fl-n2-1" target="n2" index="1" devices="fence-n2"/>
      <fencing-level id="fl-n2-2" target="n2" index="2" devices="power-n2"/>
      <fencing-level id="fl-n3-1" target="n3" index="1" devices="fence-n3"/>
      <fencing-level id="fl-n3-2" target="n3" index="2" devices="power-n3"/>
    </fencing-topology>
    <rsc_defaults>
      <meta_attributes id="rsc-defaults">
        <nvpair id="rsc-defaults-stickiness" name="resource-stickiness" value="1000"/>
        <nvpair id="rsc-defaults-threshold" name="migration-threshold" value="3"/>
        <nvpair id="rsc-defaults-failure" name="failure-timeout" value="600s"/>
      </meta_attributes>
    </rsc_defaults>
  </configuration>
  <status/>
</cib>
