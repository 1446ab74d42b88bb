<domain type='qemu'>
  <name>vlans</name>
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
      <source file='/srv/zoo/vlans.qcow2'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <interface type='bridge'>
      <source bridge='ovs0'/>
      <vlan>
        <tag id='10'/>
      </vlan>
      <virtualport type='openvswitch'/>
      <model type='virtio'/>
      <rom enabled='no'/>
    </interface>
    <interface type='bridge'>
      <source bridge='ovs0'/>
      <vlan>
        <tag id='20'/>
      </vlan>
      <virtualport type='openvswitch'/>
      <model type='virtio'/>
      <rom enabled='no'/>
    </interface>
  </devices>
</domain>
