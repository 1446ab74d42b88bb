<domain type='qemu'>
  <name>volume</name>
  <metadata>
    <cockpit_machines:data xmlns:cockpit_machines='https://github.com/cockpit-project/cockpit-machines'>
      <cockpit_machines:install_source_type>disk_image</cockpit_machines:install_source_type>
    </cockpit_machines:data>
  </metadata>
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
    <disk type='volume' device='disk'>
      <driver name='qemu' type='qcow2' cache='none'/>
      <source pool='zoo' volume='volume.qcow2'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk type='volume' device='cdrom'>
      <driver name='qemu' type='raw'/>
      <source pool='zoo' volume='seed.iso'/>
      <target dev='hdd' bus='ide'/>
      <readonly/>
    </disk>
    <interface type='bridge'>
      <source bridge='br0'/>
      <model type='virtio'/>
      <rom enabled='no'/>
    </interface>
  </devices>
</domain>
