<domain type='qemu'>
  <name>luks-qcow2</name>
  <memory unit='MiB'>32</memory>
  <vcpu current='2'>2</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
  </os>
  <features>
    <acpi/>
    <tcg><tb-cache unit='MiB'>16</tb-cache></tcg>
  </features>
  <cpu>
    <topology sockets='1' cores='2' threads='1'/>
  </cpu>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/>
      <source file='/srv/zoo/luks.qcow2'>
        <encryption format='luks'>
          <secret type='passphrase' usage='/srv/zoo/luks.qcow2'/>
        </encryption>
      </source>
      <target dev='vda' bus='virtio'/>
    </disk>
  </devices>
</domain>
