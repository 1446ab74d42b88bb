<cib validate-with="pacemaker-3.0" epoch="20" num_updates="1" admin_epoch="66666668" have-quorum="1" crm_feature_set="3.16.1" dc-uuid="1">
  <configuration>
    <crm_config>
      <cluster_property_set id="cib-bootstrap-options">
        <!-- a guest of a lost node starts elsewhere only after that node was powered off -->
        <nvpair id="cib-bootstrap-options-stonith-enabled" name="stonith-enabled" value="true"/>
        <!-- a part without quorum starts nothing, and keeps its guests running until the others fence it; "stop" would shut down every guest for nothing where a broken switch separates all nodes, and no second copy can start meanwhile, because that takes quorum and fencing -->
        <nvpair id="cib-bootstrap-options-no-quorum-policy" name="no-quorum-policy" value="freeze"/>
        <!-- a passing failure to start (libvirtd restarting, a route not there yet) is tried again on the same node; migration-threshold says how often -->
        <nvpair id="cib-bootstrap-options-start-failure-is-fatal" name="start-failure-is-fatal" value="false"/>
        <!-- by default Pacemaker does one thing at a time on nodes with a load above 1.6 per processor, and the guests of a lost node then wait for each other just when the survivors are busy -->
        <nvpair id="cib-bootstrap-options-load-threshold" name="load-threshold" value="1000%"/>
        <!-- when a node is lost, Pacemaker mostly wants to decide while that is being written down, and then sleeps for a second: this moment's wait spares it -->
        <nvpair id="cib-bootstrap-options-transition-delay" name="transition-delay" value="250ms"/>
        <!-- one guest's memory rarely fills a link alone, and many that share it converge late or not at all -->
        <nvpair id="cib-bootstrap-options-migration-limit" name="migration-limit" value="2"/>
        <!-- by default Pacemaker keeps the input of each decision with an error for ever, which fills /var -->
        <nvpair id="cib-bootstrap-options-pe-error-series-max" name="pe-error-series-max" value="1000"/>
        <!-- in a split both halves of a pair are quorate and fence each other; the side with the higher total priority of guests fires first. Pacemaker asks for at least twice a device's static delay -->
        <nvpair id="cib-bootstrap-options-priority-fencing-delay" name="priority-fencing-delay" value="4s"/>
        <!-- guests start only where their memory and processors fit, and spread over the nodes -->
        <nvpair id="cib-bootstrap-options-placement-strategy" name="placement-strategy" value="balanced"/>
        <nvpair id="cib-bootstrap-options-dc-version" name="dc-version" value="2.1.5-a3f44794f94"/>
        <nvpair id="cib-bootstrap-options-cluster-name" name="cluster-name" value="demo"/>
      </cluster_property_set>
      <cluster_property_set id="kvmha-applied">
        <nvpair id="kvmha-applied-record" name="kvmha-applied" value="eNrtmNtypDYQhl/FNdfLFAgQaF+G0qHlUQ1IRAhPJi6/eyTBAHParJNNcuMru/R3t6TW13Tb7zturBnOmu+50XL3/X3XKn18SfdHDa7plX5tlHZg32i7+75DWCBU777dGznVgRmdt8loxmV1a2O8DTejDhaiqPISvIU2Al50tg8/lfAKZjVmaKNYHzttqBDWq5QiyFc/tPrdRETXfkxUdR5O/dto7Njte2velIAgZQXLWbZK7mSaEGN7llk6UeUaaWxD23YrO+Og2/N2HHyaGk274IwoqcpsVY0eQA/jEKS6YBWskj33zjRc9Yd4opLTrKhv5QMdDkEUJUvJIh5MG7OGCobTZTXkvemmS9BKZqJaJGeOoP1yndE6L6+X/fOAlIoriI9USuDAdh/fdsIykZyAZcmboIEQ+jqZIC6okD6K6V86o5Uzdr+BpaozIvG1vGJCaY4KmFRtnJLnrS/nKJPoSl1dZUVkWk3i4Kh1zzwncbMnQczfadZM/9zPa6sbB17kwa2nlnbDPiSksTCY0fKQZMnqFMFdqhLeGg0hYR10DGx4fJYVhITX7cDRfTRIOvr7FuGoxIO1QN9CfFYyoMVFmtKxLt9t6w6gk96qjtpz2F0qO0xlV0xMxoWEcqeMjjcHEYv6qLSIBYwxFgGOQ4QlI1jGsouBb91utmdfgDwAhBOA6i5VjwARJUmB/5uAsKeA4IqIlH4eEIoZEfwHgEjQHBKdbdkgFBhmlzNLqtrRQrLmtCY4J8udOvVqaYjrD+8Te/nwXb7Bj/naYnDP19+G5NrxpyFZeJ4hUX1IZc6hkutiS3Xfxjax3G1WejoMJ2PDtctSMKg3Eu+OjYCWnhtGB4jJy/IsvbE4mME1rZqf2sdnNwYWmDGuWR6QFYJjvBqNA9i5v81H2Lxt4rFL/PtMr3zpoZdtNsVASlzRQNngR4+wwDGtQW5ioS9Objnhsq4x+hWcbClIizql5BdSgBYK0IaCZZsNBRniuBAPKTi+dQea9OYENgkneJ+eds1QzvygUm6OHUybeNgag48bJRcGprrEsuYh6jxRhnCjU636I2Ky5/0YLoJoKYLbVoqZ8l9mE76ST0zeVgPh+6Qo163Qf7GV6WHmXYCkY+s8Eu9+ff66PxzbSJ1mGbpUjJ9mzSmZ6uaql4RimFYbaU33jN4rmwctcWPizF8F8RZPQvyT6eFTVbvd9RNVi4DkmPzMjHj7NMlRm1PEfFsel5nLji2EMieCkbx+6D9X0I/9a4EJ4w/9T8odknDeZzEuJVoxQnH4ngSPdaC8j8m+cPu/cVsmztuneYjbMsFdcMG5yMviof8j3O78QVSS1A/9n+G2xHiG2zyexpjhu+dU2Op91xoqrtp9XmZoGhmWaaBVnbr510My/V3vG02r+Dm2JCFI6Nc9JGCtsYnvdH6Pef4u0jJLw59PfUs5dB7uZHABo9fgzFOSlnHisspY5c5JaIlKvyZxMAunklKKYBERSC6TjBr8r26aQzjjMosWAbBDApqyFsS2TPyOelDzF38OXJbgMflY++u2GezuR6aUylTyq/xs01dAWhXppl37eyruZ38YhjUPHx9/Aq1H6YM="/>
      </cluster_property_set>
      <cluster_property_set id="kvmha-description">
        <nvpair id="kvmha-description-record" name="kvmha-description" value="eNqtkctuwyAQRX9lxNrBj1a1za/UVUUMSVDMQwN2Wln+945tVVG6qFSpO5jh3DnAzE4erUxMQJkBS/pjXbJ+GGPSKEBp6zvnvNJRdA7gAE5aLcCV6w5AKoU6RurCa1nwuuYFL8u3vWkJxk8BT1X90uylk3a9cWcBszxrl8RW0O8mWDNIl4EPyXhHabMJpLQltpSYwRg17rOvk73IDIKM8eZRCeCcZ0B4IGuCluXBtPrFtPp30+qvpqjDYHq5hlHWpDFuq441/LljBKOxcnUjez9ir4kJ3g/f/zHvo04ypgwUHmnKdC7y9QjBHhMNqpuiONRN2y4PTBz87c6UP5h2ZdqNOcr+OtItZ5L10aTtrfKIUx4vErXK73U6zZYvP9PBsw=="/>
        <nvpair id="kvmha-description-kvmha-lacks-site" name="kvmha-lacks-site" value="true"/>
        <nvpair id="kvmha-description-kvmha-lacks-snapshots" name="kvmha-lacks-snapshots" value="true"/>
        <nvpair id="kvmha-description-kvmha-has-pools" name="kvmha-has-pools" value="true"/>
      </cluster_property_set>
      <cluster_property_set id="kvmha-disks">
        <nvpair id="kvmha-disks-kvmha-disk-web1-vda" name="kvmha-disk-web1-vda" value="{&quot;format&quot;:1,&quot;name&quot;:&quot;web1-vda&quot;,&quot;id&quot;:&quot;ce87654bfda9&quot;,&quot;pool&quot;:&quot;fast&quot;,&quot;kind&quot;:&quot;drbd&quot;,&quot;size&quot;:16777216,&quot;guest&quot;:&quot;web1&quot;,&quot;target&quot;:&quot;vda&quot;,&quot;place&quot;:&quot;vg0/pool&quot;,&quot;source&quot;:&quot;/dev/drbd100&quot;,&quot;state&quot;:&quot;ready&quot;,&quot;made_at&quot;:4000000104,&quot;minor&quot;:100,&quot;port&quot;:7800,&quot;nodes&quot;:[&quot;n1&quot;,&quot;n2&quot;],&quot;guest_uuid&quot;:&quot;52c1e2dc-fbf1-59bf-93cc-3d222be9398c&quot;,&quot;order&quot;:&quot;0940fb7d:a0db94f1&quot;}"/>
        <nvpair id="kvmha-disks-kvmha-disk-web1-vdb" name="kvmha-disk-web1-vdb" value="{&quot;format&quot;:1,&quot;name&quot;:&quot;web1-vdb&quot;,&quot;id&quot;:&quot;970eaf1ea843&quot;,&quot;pool&quot;:&quot;slow&quot;,&quot;kind&quot;:&quot;drbd&quot;,&quot;size&quot;:8388608,&quot;guest&quot;:&quot;web1&quot;,&quot;target&quot;:&quot;vdb&quot;,&quot;place&quot;:&quot;vg1/pool&quot;,&quot;source&quot;:&quot;/dev/drbd101&quot;,&quot;state&quot;:&quot;ready&quot;,&quot;made_at&quot;:4000000110,&quot;minor&quot;:101,&quot;port&quot;:7900,&quot;nodes&quot;:[&quot;n1&quot;,&quot;n2&quot;],&quot;guest_uuid&quot;:&quot;52c1e2dc-fbf1-59bf-93cc-3d222be9398c&quot;}"/>
      </cluster_property_set>
      <cluster_property_set id="kvmha-guests">
        <nvpair id="kvmha-guests-record" name="kvmha-guests" value="eNq9V0tzozgQ/isUF12CefidAg5720POe3FVSkjCVgUkIsBj11T++7YkwDhjT+zUjH2xutWPrx+ipZ9uLlWJG/c5fHK3Laub2n3+6f5gWaj/yQ6LLaOvWmAWmF8YrCfL+dOwlR3dZ1dJ2bgnnhTAEyFwFNvzmms6enIPZQH8mMoSc+E0x4olG/dtX27cdCMcJxa4ZKl2HftmaZglPrywUqqjUxeyqRMULpDTCt4k6IX/g9JZsF7E/iBlldqW03QekZBFlHh5lofefJ3l3npKiDelURRlbD1dr0jsG1HryRqYR7NotQKTI3ukVYqJ5uVc4pxrBPekap2OD1BRGgI4zbTbsjb/sNLRO1iRHaTgsFq8LmYb1ykx2XGhs1IR730695aTCJKz25exrxV65QzS7VC2B8EdBT3fWvc783HOcNMqNjjDpOKdkKYqTgaVM9FYoy8lZQkibd3IEqWxJgsnx0WRYfKWIOiXjFOU/ge9UjLFIFFaoje+Z4JKlf4rGlZA5Jbq9jpfTiULTo4JUuy95YohR1c7QTuIUEG7SIX8G1UqUpRtQd9BIW4kCMkt9Ikkb8x0CnKIhNhszzQ7xTA1bJAWbYnTmLCicDhNUACiVQubgRfOkWNrn6B5GI2bDfR8q+gPJYUycHJKdYUFZNekJEG8xqdQGCDFDWTDb2vlZ1z478Dy6mPdsNKzPRD7g1SnRXn91h+VrIDIoNzWJTD0Znd4rLDie6ZsbjauNg/SnbLCP4Ag0GGaElIwbYnXBCsKjFaUuBpayVirZasI6/rMhz+fqoyGQXAu1mC1ZX077imG3QwyCWuuGi7PhTGlUJC6B1URrlGYDwKQwUF/YQYDQE6B0Oe+2wQqbwUBs534yHrs63RcylvOCzZOG6FKluO8nYVQj0KocYPPA9A9JEVxvBoUMkXQnScaJYuCKdNdmWku6ELjyixtXwXo6wCuFf4PFBxa+lqdQ7P7qbzZL+XVFpjiuEjXy4DhPGR4NZvGfsf8lB2oOOoLjmy9++QcAjh5pthmA51KrWlz+MYJOiXY4YKyg03vuK/sKTQU8/SIGnfLr+rhV+peJVWj035HSMEopOhSSCcc15FFD0YW3oxs+mBk0c3IZg9GNr0Z2fzByGY3I1s8GNn8ZmTLByNb3Ixs9WBky5uRrf82sumN3zN4FQi4Q3ZgYOwdxsO3Gz/m2gmjDsBfvF902sOlopt5Um0neu5NzOPlFW/h4j0JfnPpQNaCZ8fT1TmtU2Oviv1w7sLo6a3C1Y6T4SqzF2QcVcHhWjc8crrpezLWa1+onkXZ1hkazbXuQmlujIcdFOiuooVfzdXftpN1oK9CI0TfbZowv/uDfrFs3wMS3Z8IeApk8PiRUvRFsEjuczz7yvHJzfCS4pTJ/v1lXRCuVFtr+W+e2PCSa+vIPgdPrxlYG4OwdD8+Pv4HUEg2ig=="/>
      </cluster_property_set>
      <cluster_property_set id="kvmha-backups">
        <nvpair id="kvmha-backups-kvmha-upkeep" name="kvmha-upkeep" value="{&quot;version&quot;:1,&quot;copied_at&quot;:0.0,&quot;pruned_at&quot;:0.0,&quot;offsite_pruned_at&quot;:0.0,&quot;verified_at&quot;:0.0,&quot;verified_parts&quot;:0,&quot;damage&quot;:&quot;&quot;,&quot;offsite_verified_at&quot;:0.0,&quot;offsite_verified_parts&quot;:0,&quot;offsite_damage&quot;:&quot;&quot;,&quot;first_at&quot;:4000000865.0,&quot;failed_at&quot;:0.0,&quot;failure&quot;:&quot;&quot;,&quot;creating_at&quot;:0.0,&quot;proving_at&quot;:0.0}"/>
        <nvpair id="kvmha-backups-kvmha-backup-web1" name="kvmha-backup-web1" value="{&quot;version&quot;:1,&quot;at&quot;:4000000863.5,&quot;id&quot;:&quot;a28ba34f&quot;,&quot;node&quot;:&quot;n1&quot;,&quot;seconds&quot;:1.7,&quot;is_frozen&quot;:true,&quot;failed_at&quot;:0.0,&quot;failure&quot;:&quot;&quot;,&quot;warning&quot;:&quot;&quot;}"/>
      </cluster_property_set>
    </crm_config>
    <nodes>
      <node id="1" uname="n1">
        <utilization id="nodes-1-utilization">
          <nvpair id="nodes-1-utilization-hv_memory" name="hv_memory" value="32768"/>
          <nvpair id="nodes-1-utilization-cpu" name="cpu" value="1000000000"/>
          <nvpair id="nodes-1-utilization-host_memory" name="host_memory" value="1000000000"/>
        </utilization>
        <instance_attributes id="nodes-1">
          <nvpair id="nodes-1-kvmha-fence-proof" name="kvmha-fence-proof" value="[[&quot;fence-n2&quot;,&quot;n2&quot;,4000000103,&quot;on&quot;,[0.0,0.0,0.0],&quot;&quot;,0,0.0,&quot;d11a81a5&quot;]]"/>
          <nvpair id="nodes-1-kvmha-fenced" name="kvmha-fenced" value="4000000046 f5fb98b6"/>
        </instance_attributes>
      </node>
      <node id="2" uname="n2">
        <utilization id="nodes-2-utilization">
          <nvpair id="nodes-2-utilization-hv_memory" name="hv_memory" value="32768"/>
          <nvpair id="nodes-2-utilization-cpu" name="cpu" value="1000000000"/>
          <nvpair id="nodes-2-utilization-host_memory" name="host_memory" value="1000000000"/>
        </utilization>
        <instance_attributes id="nodes-2">
          <nvpair id="nodes-2-kvmha-fenced" name="kvmha-fenced" value="4000000076 d11a81a5"/>
          <nvpair id="nodes-2-kvmha-fence-proof" name="kvmha-fence-proof" value="[[&quot;fence-n1&quot;,&quot;n1&quot;,4000000103,&quot;on&quot;,[0.0,0.0,0.0],&quot;&quot;,0,0.0,&quot;f5fb98b6&quot;]]"/>
        </instance_attributes>
      </node>
    </nodes>
    <resources>
      <primitive id="fence-n1" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-n1-instance_attributes">
          <nvpair id="fence-n1-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="n1"/>
          <nvpair id="fence-n1-instance_attributes-ip" name="ip" value="10.77.9.11"/>
          <nvpair id="fence-n1-instance_attributes-username" name="username" value="kvmha"/>
          <nvpair id="fence-n1-instance_attributes-password" name="password" value="kvmha"/>
          <nvpair id="fence-n1-instance_attributes-lanplus" name="lanplus" value="1"/>
          <nvpair id="fence-n1-instance_attributes-pcmk_delay_base" name="pcmk_delay_base" value="n1:2s"/>
          <nvpair id="fence-n1-instance_attributes-pcmk_reboot_action" name="pcmk_reboot_action" value="off"/>
        </instance_attributes>
        <meta_attributes id="fence-n1-meta_attributes">
          <nvpair id="fence-n1-meta_attributes-migration-threshold" name="migration-threshold" value="1"/>
          <nvpair id="fence-n1-meta_attributes-failure-timeout" name="failure-timeout" value="3600s"/>
        </meta_attributes>
        <operations>
          <op id="fence-n1-start-interval-0s" name="start" interval="0s" timeout="60s"/>
          <op id="fence-n1-stop-interval-0s" name="stop" interval="0s" timeout="20s"/>
          <op id="fence-n1-monitor-interval-60s" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <primitive id="fence-n2" class="stonith" type="fence_ipmilan">
        <instance_attributes id="fence-n2-instance_attributes">
          <nvpair id="fence-n2-instance_attributes-pcmk_host_list" name="pcmk_host_list" value="n2"/>
          <nvpair id="fence-n2-instance_attributes-ip" name="ip" value="10.77.9.12"/>
          <nvpair id="fence-n2-instance_attributes-username" name="username" value="kvmha"/>
          <nvpair id="fence-n2-instance_attributes-password" name="password" value="kvmha"/>
          <nvpair id="fence-n2-instance_attributes-lanplus" name="lanplus" value="1"/>
          <nvpair id="fence-n2-instance_attributes-pcmk_reboot_action" name="pcmk_reboot_action" value="off"/>
        </instance_attributes>
        <meta_attributes id="fence-n2-meta_attributes">
          <nvpair id="fence-n2-meta_attributes-migration-threshold" name="migration-threshold" value="1"/>
          <nvpair id="fence-n2-meta_attributes-failure-timeout" name="failure-timeout" value="3600s"/>
        </meta_attributes>
        <operations>
          <op id="fence-n2-start-interval-0s" name="start" interval="0s" timeout="60s"/>
          <op id="fence-n2-stop-interval-0s" name="stop" interval="0s" timeout="20s"/>
          <op id="fence-n2-monitor-interval-60s" name="monitor" interval="60s" timeout="60s"/>
        </operations>
      </primitive>
      <clone id="drbd-web1-vda-clone">
        <primitive id="drbd-web1-vda" class="ocf" provider="kvmha" type="DRBD">
          <instance_attributes id="drbd-web1-vda-instance_attributes">
            <nvpair id="drbd-web1-vda-instance_attributes-drbd_resource" name="drbd_resource" value="web1-vda"/>
          </instance_attributes>
          <operations>
            <op id="drbd-web1-vda-start-interval-0s" name="start" interval="0s" timeout="120s"/>
            <op id="drbd-web1-vda-stop-interval-0s" name="stop" interval="0s" timeout="100s"/>
            <op id="drbd-web1-vda-notify-interval-0s" name="notify" interval="0s" timeout="60s"/>
            <op id="drbd-web1-vda-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
          </operations>
        </primitive>
        <meta_attributes id="drbd-web1-vda-clone-meta_attributes">
          <nvpair id="drbd-web1-vda-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="drbd-web1-vda-clone-meta_attributes-notify" name="notify" value="true"/>
          <nvpair id="drbd-web1-vda-clone-meta_attributes-clone-max" name="clone-max" value="2"/>
        </meta_attributes>
      </clone>
      <primitive id="primary-web1-vda" class="ocf" provider="kvmha" type="DRBDPrimary">
        <instance_attributes id="primary-web1-vda-instance_attributes">
          <nvpair id="primary-web1-vda-instance_attributes-drbd_resource" name="drbd_resource" value="web1-vda"/>
        </instance_attributes>
        <meta_attributes id="primary-web1-vda-meta_attributes">
          <nvpair id="primary-web1-vda-meta_attributes-allow-migrate" name="allow-migrate" value="true"/>
        </meta_attributes>
        <operations>
          <op id="primary-web1-vda-start-interval-0s" name="start" interval="0s" timeout="100s"/>
          <op id="primary-web1-vda-stop-interval-0s" name="stop" interval="0s" timeout="90s"/>
          <op id="primary-web1-vda-migrate_to-interval-0s" name="migrate_to" interval="0s" timeout="100s"/>
          <op id="primary-web1-vda-migrate_from-interval-0s" name="migrate_from" interval="0s" timeout="100s"/>
          <op id="primary-web1-vda-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
        </operations>
      </primitive>
      <primitive id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
        <instance_attributes id="web1-instance_attributes">
          <nvpair id="web1-instance_attributes-domain" name="domain" value="web1"/>
          <nvpair id="web1-instance_attributes-definition" name="definition" value="cluster"/>
          <nvpair id="web1-instance_attributes-migration_transport" name="migration_transport" value="tls"/>
          <nvpair id="web1-instance_attributes-migration_tls" name="migration_tls" value="true"/>
        </instance_attributes>
        <meta_attributes id="web1-meta_attributes">
          <nvpair id="web1-meta_attributes-allow-migrate" name="allow-migrate" value="true"/>
          <nvpair id="web1-meta_attributes-priority" name="priority" value="1"/>
        </meta_attributes>
        <utilization id="web1-utilization">
          <nvpair id="web1-utilization-hv_memory" name="hv_memory" value="512"/>
          <nvpair id="web1-utilization-cpu" name="cpu" value="1"/>
        </utilization>
        <operations>
          <op id="web1-start-interval-0s" name="start" interval="0s" timeout="90s"/>
          <op id="web1-stop-interval-0s" name="stop" interval="0s" timeout="90s"/>
          <op id="web1-migrate_to-interval-0s" name="migrate_to" interval="0s" timeout="120s"/>
          <op id="web1-migrate_from-interval-0s" name="migrate_from" interval="0s" timeout="80s"/>
          <op id="web1-monitor-interval-10s" name="monitor" interval="10s" timeout="30s"/>
        </operations>
      </primitive>
      <clone id="drbd-web1-vdb-clone">
        <primitive id="drbd-web1-vdb" class="ocf" provider="kvmha" type="DRBD">
          <instance_attributes id="drbd-web1-vdb-instance_attributes">
            <nvpair id="drbd-web1-vdb-instance_attributes-drbd_resource" name="drbd_resource" value="web1-vdb"/>
          </instance_attributes>
          <operations>
            <op id="drbd-web1-vdb-start-interval-0s" name="start" interval="0s" timeout="120s"/>
            <op id="drbd-web1-vdb-stop-interval-0s" name="stop" interval="0s" timeout="100s"/>
            <op id="drbd-web1-vdb-notify-interval-0s" name="notify" interval="0s" timeout="60s"/>
            <op id="drbd-web1-vdb-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
          </operations>
        </primitive>
        <meta_attributes id="drbd-web1-vdb-clone-meta_attributes">
          <nvpair id="drbd-web1-vdb-clone-meta_attributes-interleave" name="interleave" value="true"/>
          <nvpair id="drbd-web1-vdb-clone-meta_attributes-notify" name="notify" value="true"/>
          <nvpair id="drbd-web1-vdb-clone-meta_attributes-clone-max" name="clone-max" value="2"/>
        </meta_attributes>
      </clone>
      <primitive id="primary-web1-vdb" class="ocf" provider="kvmha" type="DRBDPrimary">
        <instance_attributes id="primary-web1-vdb-instance_attributes">
          <nvpair id="primary-web1-vdb-instance_attributes-drbd_resource" name="drbd_resource" value="web1-vdb"/>
        </instance_attributes>
        <meta_attributes id="primary-web1-vdb-meta_attributes">
          <nvpair id="primary-web1-vdb-meta_attributes-allow-migrate" name="allow-migrate" value="true"/>
        </meta_attributes>
        <operations>
          <op id="primary-web1-vdb-start-interval-0s" name="start" interval="0s" timeout="100s"/>
          <op id="primary-web1-vdb-stop-interval-0s" name="stop" interval="0s" timeout="90s"/>
          <op id="primary-web1-vdb-migrate_to-interval-0s" name="migrate_to" interval="0s" timeout="100s"/>
          <op id="primary-web1-vdb-migrate_from-interval-0s" name="migrate_from" interval="0s" timeout="100s"/>
          <op id="primary-web1-vdb-monitor-interval-10s" name="monitor" interval="10s" timeout="20s"/>
        </operations>
      </primitive>
    </resources>
    <constraints>
      <rsc_location id="fence-n1-not-on-n1" rsc="fence-n1" node="n1" score="-INFINITY"/>
      <rsc_location id="fence-n2-not-on-n2" rsc="fence-n2" node="n2" score="-INFINITY"/>
      <rsc_colocation id="primary-web1-vda-with-drbd" rsc="primary-web1-vda" with-rsc="drbd-web1-vda-clone" score="INFINITY"/>
      <rsc_order id="drbd-web1-vda-then-primary" first="drbd-web1-vda-clone" first-action="start" then="primary-web1-vda" then-action="start"/>
      <rsc_location id="primary-web1-vda-score" rsc="primary-web1-vda">
        <rule id="primary-web1-vda-score-rule" score-attribute="drbd-promotion-score-web1-vda">
          <expression id="primary-web1-vda-score-rule-expr" operation="defined" attribute="drbd-promotion-score-web1-vda"/>
        </rule>
      </rsc_location>
      <rsc_location id="primary-web1-vda-known" rsc="primary-web1-vda">
        <rule id="primary-web1-vda-known-rule" score="-INFINITY">
          <expression id="primary-web1-vda-known-rule-expr" operation="not_defined" attribute="drbd-promotion-score-web1-vda"/>
        </rule>
      </rsc_location>
      <rsc_location id="web1-prefers-n1" rsc="web1" node="n1" score="100"/>
      <rsc_colocation id="web1-with-primary-web1-vda" rsc="web1" with-rsc="primary-web1-vda" score="INFINITY"/>
      <rsc_order id="primary-web1-vda-then-web1" first="primary-web1-vda" first-action="start" then="web1" then-action="start"/>
      <rsc_colocation id="primary-web1-vdb-with-drbd" rsc="primary-web1-vdb" with-rsc="drbd-web1-vdb-clone" score="INFINITY"/>
      <rsc_order id="drbd-web1-vdb-then-primary" first="drbd-web1-vdb-clone" first-action="start" then="primary-web1-vdb" then-action="start"/>
      <rsc_location id="primary-web1-vdb-score" rsc="primary-web1-vdb">
        <rule id="primary-web1-vdb-score-rule" score-attribute="drbd-promotion-score-web1-vdb">
          <expression id="primary-web1-vdb-score-rule-expr" operation="defined" attribute="drbd-promotion-score-web1-vdb"/>
        </rule>
      </rsc_location>
      <rsc_location id="primary-web1-vdb-known" rsc="primary-web1-vdb">
        <rule id="primary-web1-vdb-known-rule" score="-INFINITY">
          <expression id="primary-web1-vdb-known-rule-expr" operation="not_defined" attribute="drbd-promotion-score-web1-vdb"/>
        </rule>
      </rsc_location>
      <rsc_colocation id="web1-with-primary-web1-vdb" rsc="web1" with-rsc="primary-web1-vdb" score="INFINITY"/>
      <rsc_colocation id="primary-web1-vdb-with-primary-web1-vda" rsc="primary-web1-vdb" with-rsc="primary-web1-vda" score="INFINITY"/>
      <rsc_order id="primary-web1-vdb-then-web1" first="primary-web1-vdb" first-action="start" then="web1" then-action="start"/>
    </constraints>
    <rsc_defaults>
      <meta_attributes id="build-resource-defaults">
        <!-- against 100 for the preferred node: a guest starts where it prefers to be, and does not move back there by itself after a failover; each move is a risk, and an administrator chooses when -->
        <nvpair id="build-resource-stickiness" name="resource-stickiness" value="1000"/>
        <!-- after three failures a resource goes to another node -->
        <nvpair id="build-migration-threshold" name="migration-threshold" value="3"/>
        <!-- failures that are ten minutes old count no longer -->
        <nvpair id="build-failure-timeout" name="failure-timeout" value="600s"/>
      </meta_attributes>
    </rsc_defaults>
    <alerts>
      <alert id="kvmha-power-on" path="/usr/lib/kvmha/power-on">
        <instance_attributes id="kvmha-power-on-instance_attributes">
          <nvpair id="kvmha-power-on-instance_attributes-power_on" name="power_on" value="n1 n2"/>
        </instance_attributes>
        <meta_attributes id="kvmha-power-on-meta_attributes">
          <nvpair id="kvmha-power-on-meta_attributes-timeout" name="timeout" value="360s"/>
        </meta_attributes>
      </alert>
    </alerts>
  </configuration>
  <status>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="1">
        <lrm_resources>
          <lrm_resource id="fence-n1" class="stonith" type="fence_ipmilan">
            <lrm_rsc_op id="fence-n1_last_0" operation_key="fence-n1_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:7:00000000-0000-0000-0000-000000000000" transition-magic="0:7;1:1:7:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="1" rc-code="7" op-status="0" interval="0" last-rc-change="4000000074" exec-time="0" queue-time="0" op-digest="51fe3b5fb25262c341c07ba780da8efe"/>
          </lrm_resource>
          <lrm_resource id="fence-n2" class="stonith" type="fence_ipmilan">
            <lrm_rsc_op id="fence-n2_last_0" operation_key="fence-n2_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="3" rc-code="0" op-status="0" interval="0" last-rc-change="4000000074" exec-time="0" queue-time="0" op-digest="1aabe1602e6171ce458409c0189e5ef8"/>
            <lrm_rsc_op id="fence-n2_monitor_60000" operation_key="fence-n2_monitor_60000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="4" rc-code="0" op-status="0" interval="60000" last-rc-change="4000000074" exec-time="0" queue-time="0" op-digest="6e0fa6b3f1b225fe4e1aebce576ae63e"/>
          </lrm_resource>
          <lrm_resource id="drbd-web1-vda" class="ocf" provider="kvmha" type="DRBD">
            <lrm_rsc_op id="drbd-web1-vda_last_0" operation_key="drbd-web1-vda_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="7" rc-code="0" op-status="0" interval="0" last-rc-change="4000000105" exec-time="600" queue-time="0" op-digest="df77467695dc0bec0508ebd5194ead35" op-force-restart=" drbd_resource " op-restart-digest="df77467695dc0bec0508ebd5194ead35"/>
            <lrm_rsc_op id="drbd-web1-vda_monitor_10000" operation_key="drbd-web1-vda_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="9" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000106" exec-time="0" queue-time="0" op-digest="e26afeaae25c7def7fc3716ff42df937"/>
          </lrm_resource>
          <lrm_resource id="primary-web1-vda" class="ocf" provider="kvmha" type="DRBDPrimary">
            <lrm_rsc_op id="primary-web1-vda_last_0" operation_key="primary-web1-vda_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="10" rc-code="0" op-status="0" interval="0" last-rc-change="4000000106" exec-time="0" queue-time="0" op-digest="df77467695dc0bec0508ebd5194ead35" op-force-restart=" drbd_resource " op-restart-digest="df77467695dc0bec0508ebd5194ead35"/>
            <lrm_rsc_op id="primary-web1-vda_monitor_10000" operation_key="primary-web1-vda_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="11" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000106" exec-time="0" queue-time="0" op-digest="e26afeaae25c7def7fc3716ff42df937"/>
          </lrm_resource>
          <lrm_resource id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
            <lrm_rsc_op id="web1_last_0" operation_key="web1_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="13" rc-code="0" op-status="0" interval="0" last-rc-change="4000000109" exec-time="550" queue-time="0" op-digest="deaaa19b9c867426352add08f49c59a3" op-force-restart=" config domain hypervisor " op-restart-digest="993a23e5709c0ef68e16721b14504052"/>
            <lrm_rsc_op id="web1_monitor_10000" operation_key="web1_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="14" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000109" exec-time="0" queue-time="0" op-digest="02a69c4430d54135f580ef10ab0bf252"/>
          </lrm_resource>
          <lrm_resource id="drbd-web1-vdb" class="ocf" provider="kvmha" type="DRBD">
            <lrm_rsc_op id="drbd-web1-vdb_last_0" operation_key="drbd-web1-vdb_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="17" rc-code="0" op-status="0" interval="0" last-rc-change="4000000110" exec-time="600" queue-time="0" op-digest="478a830ae1760d74941ac8ff86ca7545" op-force-restart=" drbd_resource " op-restart-digest="478a830ae1760d74941ac8ff86ca7545"/>
            <lrm_rsc_op id="drbd-web1-vdb_monitor_10000" operation_key="drbd-web1-vdb_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="19" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000111" exec-time="0" queue-time="0" op-digest="64ef5afd39ee6e3cb2b0082ebfdb4ac1"/>
          </lrm_resource>
          <lrm_resource id="primary-web1-vdb" class="ocf" provider="kvmha" type="DRBDPrimary">
            <lrm_rsc_op id="primary-web1-vdb_last_0" operation_key="primary-web1-vdb_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="20" rc-code="0" op-status="0" interval="0" last-rc-change="4000000111" exec-time="0" queue-time="0" op-digest="478a830ae1760d74941ac8ff86ca7545" op-force-restart=" drbd_resource " op-restart-digest="478a830ae1760d74941ac8ff86ca7545"/>
            <lrm_rsc_op id="primary-web1-vdb_monitor_10000" operation_key="primary-web1-vdb_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n1" call-id="21" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000111" exec-time="0" queue-time="0" op-digest="64ef5afd39ee6e3cb2b0082ebfdb4ac1"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
      <transient_attributes id="1">
        <instance_attributes id="status-1">
          <nvpair id="status-1-drbd-promotion-score-web1-vda" name="drbd-promotion-score-web1-vda" value="10000"/>
          <nvpair id="status-1-drbd-promotion-score-web1-vdb" name="drbd-promotion-score-web1-vdb" value="10000"/>
          <nvpair id="status-1-kvmha-start-files" name="kvmha-start-files" value="{&quot;version&quot;:1,&quot;at&quot;:4000000112,&quot;guests&quot;:{&quot;web1&quot;:[]}}"/>
        </instance_attributes>
      </transient_attributes>
    </node_state>
    <node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member">
      <lrm id="2">
        <lrm_resources>
          <lrm_resource id="fence-n2" class="stonith" type="fence_ipmilan">
            <lrm_rsc_op id="fence-n2_last_0" operation_key="fence-n2_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:7:00000000-0000-0000-0000-000000000000" transition-magic="0:7;1:1:7:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="1" rc-code="7" op-status="0" interval="0" last-rc-change="4000000103" exec-time="0" queue-time="0" op-digest="1aabe1602e6171ce458409c0189e5ef8"/>
          </lrm_resource>
          <lrm_resource id="fence-n1" class="stonith" type="fence_ipmilan">
            <lrm_rsc_op id="fence-n1_last_0" operation_key="fence-n1_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="3" rc-code="0" op-status="0" interval="0" last-rc-change="4000000103" exec-time="0" queue-time="0" op-digest="51fe3b5fb25262c341c07ba780da8efe"/>
            <lrm_rsc_op id="fence-n1_monitor_60000" operation_key="fence-n1_monitor_60000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="4" rc-code="0" op-status="0" interval="60000" last-rc-change="4000000103" exec-time="0" queue-time="0" op-digest="2410736ba000c7ee878b6036dc01e598"/>
          </lrm_resource>
          <lrm_resource id="drbd-web1-vda" class="ocf" provider="kvmha" type="DRBD">
            <lrm_rsc_op id="drbd-web1-vda_last_0" operation_key="drbd-web1-vda_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="7" rc-code="0" op-status="0" interval="0" last-rc-change="4000000105" exec-time="600" queue-time="0" op-digest="df77467695dc0bec0508ebd5194ead35" op-force-restart=" drbd_resource " op-restart-digest="df77467695dc0bec0508ebd5194ead35"/>
            <lrm_rsc_op id="drbd-web1-vda_monitor_10000" operation_key="drbd-web1-vda_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="9" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000106" exec-time="0" queue-time="0" op-digest="e26afeaae25c7def7fc3716ff42df937"/>
          </lrm_resource>
          <lrm_resource id="primary-web1-vda" class="ocf" provider="kvmha" type="DRBDPrimary">
            <lrm_rsc_op id="primary-web1-vda_last_0" operation_key="primary-web1-vda_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:7:00000000-0000-0000-0000-000000000000" transition-magic="0:7;1:1:7:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="6" rc-code="7" op-status="0" interval="0" last-rc-change="4000000105" exec-time="0" queue-time="0" op-digest="df77467695dc0bec0508ebd5194ead35" op-force-restart=" drbd_resource " op-restart-digest="df77467695dc0bec0508ebd5194ead35"/>
          </lrm_resource>
          <lrm_resource id="web1" class="ocf" provider="kvmha" type="VirtualDomain">
            <lrm_rsc_op id="web1_last_0" operation_key="web1_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:7:00000000-0000-0000-0000-000000000000" transition-magic="0:7;1:1:7:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="10" rc-code="7" op-status="0" interval="0" last-rc-change="4000000109" exec-time="0" queue-time="0" op-digest="deaaa19b9c867426352add08f49c59a3" op-force-restart=" config domain hypervisor " op-restart-digest="993a23e5709c0ef68e16721b14504052"/>
          </lrm_resource>
          <lrm_resource id="drbd-web1-vdb" class="ocf" provider="kvmha" type="DRBD">
            <lrm_rsc_op id="drbd-web1-vdb_last_0" operation_key="drbd-web1-vdb_start_0" operation="start" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="13" rc-code="0" op-status="0" interval="0" last-rc-change="4000000110" exec-time="600" queue-time="0" op-digest="478a830ae1760d74941ac8ff86ca7545" op-force-restart=" drbd_resource " op-restart-digest="478a830ae1760d74941ac8ff86ca7545"/>
            <lrm_rsc_op id="drbd-web1-vdb_monitor_10000" operation_key="drbd-web1-vdb_monitor_10000" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:0:00000000-0000-0000-0000-000000000000" transition-magic="0:0;1:1:0:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="15" rc-code="0" op-status="0" interval="10000" last-rc-change="4000000111" exec-time="0" queue-time="0" op-digest="64ef5afd39ee6e3cb2b0082ebfdb4ac1"/>
          </lrm_resource>
          <lrm_resource id="primary-web1-vdb" class="ocf" provider="kvmha" type="DRBDPrimary">
            <lrm_rsc_op id="primary-web1-vdb_last_0" operation_key="primary-web1-vdb_monitor_0" operation="monitor" crm_feature_set="3.16.1" transition-key="1:1:7:00000000-0000-0000-0000-000000000000" transition-magic="0:7;1:1:7:00000000-0000-0000-0000-000000000000" exit-reason="" on_node="n2" call-id="12" rc-code="7" op-status="0" interval="0" last-rc-change="4000000110" exec-time="0" queue-time="0" op-digest="478a830ae1760d74941ac8ff86ca7545" op-force-restart=" drbd_resource " op-restart-digest="478a830ae1760d74941ac8ff86ca7545"/>
          </lrm_resource>
        </lrm_resources>
      </lrm>
      <transient_attributes id="2">
        <instance_attributes id="status-2">
          <nvpair id="status-2-drbd-promotion-score-web1-vda" name="drbd-promotion-score-web1-vda" value="10000"/>
          <nvpair id="status-2-drbd-promotion-score-web1-vdb" name="drbd-promotion-score-web1-vdb" value="10000"/>
          <nvpair id="status-2-kvmha-start-files" name="kvmha-start-files" value="{&quot;version&quot;:1,&quot;at&quot;:4000000112,&quot;guests&quot;:{&quot;web1&quot;:[]}}"/>
        </instance_attributes>
      </transient_attributes>
    </node_state>
  </status>
</cib>
