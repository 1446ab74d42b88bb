<domain type='qemu'>
  <name>virtiofs</name>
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
  <memoryBacking>
    <source type='memfd'/>
    <access mode='shared'/>
  </memoryBacking>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/>
      <source file='/srv/zoo/virtiofs.qcow2'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <filesystem type='mount' accessmode='passthrough'>
      <driver type='virtiofs'/>
      <binary>
        <sandbox mode='chroot'/>
      </binary>
      <source dir='/srv/zoo/files'/>
      <target dir='/files'/>
    </filesystem>
  </devices>
</domain>
