<domain type='qemu'>
  <name>ceph</name>
  <memory unit='MiB'>32</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
  </os>
  <features>
    <acpi/>
    <tcg><tb-cache unit='MiB'>16</tb-cache></tcg>
  </features>
  <devices>
    <disk type='network' device='disk'>
      <driver name='qemu' type='raw' cache='none'/>
      <auth username='kvmha'>
        <secret type='ceph' uuid='11111111-2222-3333-4444-555555555555'/>
      </auth>
      <source protocol='rbd' name='vms/ceph'>
        <host name='10.77.0.1' port='6789'/>
      </source>
      <target dev='vda' bus='virtio'/>
    </disk>
  </devices>
</domain>
