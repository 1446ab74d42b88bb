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
        <nvpair id="cib-bootstrap-options-have-watchdog" name="have-watchdog" value="true"/>
        <nvpair id="cib-bootstrap-options-priority-fencing-delay" name="priority-fencing-delay" value="10s"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1"/>
      <node id="2" uname="n2"/>
    </nodes>
    <resources>
      <primitive id="disk" class="stonith" type="fence_sbd">
        <instance_attributes id="disk-instance_attributes">
          <nvpair id="disk-list" name="pcmk_host_list" value="n1 n2"/>
          <nvpair id="disk-devices" name="devices" value="/dev/disk/by-id/one"/>
          <nvpair id="disk-delay" name="pcmk_delay_base" value="n1:5s;n2:0s"/>
        </instance_attributes>
        <operations>
          <op id="disk-monitor" name="monitor" interval="60s" timeout="60s"/>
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
    </resources>
    <constraints>
      <rsc_location id="web1-prefers-n1" rsc="web1" node="n1" score="100"/>
      <rsc_location id="web2-prefers-n2" rsc="web2" node="n2" score="100"/>
    </constraints>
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
