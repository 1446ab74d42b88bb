"""The files of a guest of VMware: VMX, OVF and VMDK."""
