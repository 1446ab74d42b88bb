<domain type='qemu'>
  <name>luks</name>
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
      <driver name='qemu' type='raw' cache='none'/>
      <source file='/srv/zoo/luks.img'/>
      <target dev='vda' bus='virtio'/>
      <encryption format='luks'>
        <secret type='passphrase' uuid='5ec7e700-0000-4000-8000-000000000001'/>
      </encryption>
    </disk>
  </devices>
</domain>
