hosts: [quay]
guest: none
before: |
  lab registry
  mkdir -p /var/lib/libvirt/images
  lab qcow2 /var/lib/libvirt/images/mail.qcow2
  qemu-img convert -O raw /var/lib/libvirt/images/mail.qcow2 disk.raw
  cat > 101.conf <<'END'
  name: wiki
  cores: 2
  memory: 1024
  net0: virtio=BC:24:11:5A:07:C3,bridge=vmbr0,firewall=1
  virtio0: local-lvm:vm-101-disk-0,size=64M
  END
  node --input-type=module <<'END'
  import { readFileSync, writeFileSync } from 'node:fs'
  import { vmaParts } from '/usr/lib/godwit/test/node/vm/imports/samples.ts'
  const parts = vmaParts(readFileSync('101.conf', 'utf8'), { virtio0: readFileSync('disk.raw') })
  writeFileSync('vzdump-qemu-101.vma', Buffer.concat(parts))
  END
  zstd -q vzdump-qemu-101.vma
  cat > mail.xml <<'END'
  <domain type='kvm'>
    <name>mail</name>
    <memory unit='KiB'>524288</memory>
    <vcpu>1</vcpu>
    <os><type arch='x86_64'>hvm</type></os>
    <devices>
      <disk type='file'>
        <driver type='qcow2'/><source file='/var/lib/libvirt/images/mail.qcow2'/><target dev='vda' bus='virtio'/>
      </disk>
    </devices>
  </domain>
  END
