<domain type='qemu'>
  <name>inner-luks</name>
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
  <genid>8f2c5a1e-3b7d-4c90-a1e4-6d5b2f8c9e01</genid>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='/srv/zoo/vm-101-disk-0.raw'/>
      <target dev='sda' bus='scsi'/>
      <boot order='1'/>
    </disk>
    <disk type='file' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <source file='/srv/zoo/vm-101-disk-1.raw'/>
      <target dev='sdb' bus='scsi'/>
    </disk>
    <controller type='scsi' model='virtio-scsi'/>
  </devices>
</domain>
