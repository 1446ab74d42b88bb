<cib>
  <configuration>
    <resources>
      <primitive id="shut"/>
    </resources>
    <constraints>
      <rsc_location id="kvmha-move-moved" rsc="moved">
        <rule id="kvmha-move-moved-was--and-" score="INFINITY" boolean-op="and">
          <expression id="kvmha-move-moved-node" attribute="#uname" operation="eq" value="n2" type="string"/>
          <date_expression id="kvmha-move-moved-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-move-moved-1" rsc="moved">
        <rule id="kvmha-move-moved-1-leaves" score="-INFINITY" boolean-op="and">
          <expression id="kvmha-move-moved-1-node" attribute="#uname" operation="eq" value="n1" type="string"/>
          <date_expression id="kvmha-move-moved-1-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-move-restarted" rsc="restarted">
        <rule id="kvmha-move-restarted-restarts" score="INFINITY" boolean-op="and">
          <expression id="kvmha-move-restarted-node" attribute="#uname" operation="eq" value="n1" type="string"/>
          <date_expression id="kvmha-move-restarted-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-move-restarted-1" rsc="restarted">
        <rule id="kvmha-move-restarted-1-restarts" score="-INFINITY" boolean-op="and">
          <expression id="kvmha-move-restarted-1-node" attribute="#uname" operation="defined"/>
          <date_expression id="kvmha-move-restarted-1-end" operation="lt" end="2027-01-15 07:59:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-move-copied" rsc="copied">
        <rule id="kvmha-move-copied-was--and-" score="-INFINITY" boolean-op="and">
          <expression id="kvmha-move-copied-node" attribute="#uname" operation="ne" value="n1" type="string"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-move-copied-1" rsc="copied">
        <rule id="kvmha-move-copied-1-held" score="-INFINITY" boolean-op="and">
          <expression id="kvmha-move-copied-1-node" attribute="#uname" operation="defined"/>
          <date_expression id="kvmha-move-copied-1-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-stay-stays" rsc="stays">
        <rule id="kvmha-stay-stays.rule" score="INFINITY" boolean-op="and">
          <expression id="kvmha-stay-stays-node" attribute="#uname" operation="eq" value="n1" type="string"/>
          <date_expression id="kvmha-stay-stays-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-stay-migrates" rsc="migrates">
        <rule id="kvmha-stay-migrates.target" score="INFINITY" boolean-op="and">
          <expression id="kvmha-stay-migrates-node" attribute="#uname" operation="eq" value="n2" type="string"/>
          <date_expression id="kvmha-stay-migrates-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-shutdown-shut" rsc="shut">
        <rule id="kvmha-shutdown-shut-since-1799999400" score="-INFINITY" role="Promoted">
          <date_expression id="kvmha-shutdown-shut-end" operation="lt" end="2027-01-15 08:00:00Z"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-network-cut" rsc="cut">
        <rule id="kvmha-network-cut.rule" score="7000" boolean-op="and">
          <expression id="kvmha-network-cut.node0" attribute="#uname" operation="ne" value="n1" type="string"/>
          <expression id="kvmha-network-cut.node1" attribute="#uname" operation="ne" value="n2" type="string"/>
        </rule>
      </rsc_location>
      <rsc_location id="kvmha-defer-drbd-a-clone" rsc="drbd-a-clone" node="n2" score="-INFINITY"/>
      <rsc_location id="drbd-b-clone-on-n2-too-small" rsc="drbd-b-clone" node="n2" score="-INFINITY"/>
      <rsc_location id="drbd-c-clone-on-n2-pool-full" rsc="drbd-c-clone" node="n2" score="-INFINITY"/>
      <rsc_location id="drbd-d-clone-on-n2-missing" rsc="drbd-d-clone" node="n2" score="-INFINITY"/>
      <rsc_location id="drbd-fence-r1-n1-n2" rsc="db1">
        <rule id="drbd-fence-r1-n1-n2-rule" score="-INFINITY">
          <expression id="drbd-fence-r1-n1-n2-expr" attribute="#uname" operation="eq" value="n2" type="string"/>
        </rule>
      </rsc_location>
      <rsc_location id="primary-e-being-made" rsc="primary-e" node="n1" score="INFINITY"/>
    </constraints>
  </configuration>
</cib>
