/** Files as other programs write them. */
import { hash } from 'node:crypto'

export const UUID = '0b7c3d52-9e41-4a6f-8c15-2d7e9f3a6b04'
export const MAC = 'bc:24:11:5a:07:c3'

/** Writes the sum of a header or an extent, whose place is `at`. */
export function summed(part: Buffer, at: number): Buffer {
  hash('md5', part.fill(0, at, at + 16), 'buffer').copy(part, at)
  return part
}

/** The header, then the head and the blocks of each extent. Devices take turns, and clusters are out of order. */
export function vmaParts(config: string, devices: Readonly<Record<string, Buffer>>): Buffer[] {
  const header = Buffer.alloc(16_384).fill('backup', 8, 24)
  header.write('VMA\0\0\0\0\x01', 'latin1')
  for (const [at, value] of [12_288, 4_096, 16_384].entries()) header.writeUInt32BE(value, 48 + 4 * at)
  let offset = 1
  const blob = (pointer: number, text: string): void => {
    const bytes = header.write(text, 12_290 + offset)
    header.writeUInt32BE(offset, pointer)
    header.writeUInt16LE(bytes, 12_288 + offset)
    offset += 2 + bytes
  }
  blob(2_044, 'qemu-server.conf\0')
  blob(3_068, config)
  const clusters = Object.entries(devices).flatMap(([name, disk], at) => {
    blob(4_128 + 32 * at, `drive-${name}\0`)
    header.writeBigUInt64BE(BigInt(disk.length), 4_136 + 32 * at)
    return Array.from({ length: Math.ceil(disk.length / 65_536) }, (_, number) => ({
      disk,
      id: at + 1,
      number,
    }))
  })
  clusters.sort((a, b) => (a.number ^ 0x54) - (b.number ^ 0x54))
  const parts = [summed(header, 32)]
  const zeros = Buffer.alloc(4_096)
  while (clusters.length > 0) {
    const head = Buffer.alloc(512).fill('VMAE', 0, 4).fill('backup', 8, 24)
    const blocks = [] as Buffer[]
    for (const [entry, { disk, id, number }] of clusters.splice(0, 59).entries()) {
      let mask = 0
      for (let bit = 0; bit < 16; bit++) {
        const block = Buffer.concat([disk.subarray((16 * number + bit) * 4_096).subarray(0, 4_096)], 4_096)
        if (block.equals(zeros)) continue
        mask += 2 ** bit
        blocks.push(block)
      }
      head.writeUInt32BE(mask * 65_536 + id, 40 + 8 * entry)
      head.writeUInt32BE(number, 44 + 8 * entry)
    }
    head.writeUInt16BE(blocks.length, 6)
    parts.push(summed(head, 24), Buffer.concat(blocks))
  }
  return parts
}

export const PROXMOX_VM = `#the till of the shop
bios: ovmf
boot: order=virtio1;ide2;net0
cipassword: hunter2
cores: 2
cpu: x86-64-v2-AES
efidisk0: tank:vm-101-disk-2,efitype=4m,pre-enrolled-keys=1,size=1M
hostpci0: 0000:01:00
ide2: none,media=cdrom
memory: 256
name: Till.Shop
net0: virtio=${MAC},bridge=vmbr0,tag=20,firewall=1
net1: rtl8139=BC:24:11:00:00:02,bridge=vmbr1
onboot: 1
ostype: win11
scsi0: tank:vm-101-disk-0,size=8M
scsi1: tank:vm-101-disk-4,backup=0,size=1T
scsihw: virtio-scsi-single
smbios1: uuid=${UUID}
sockets: 2
tpmstate0: tank:vm-101-disk-3,size=4M,version=v2.0
virtio1: tank:vm-101-disk-1,size=1M

[before]
memory: 64
`

export const PROXMOX_CONTAINER = `arch: amd64
cores: 1
features: nesting=1
hostname: wiki
memory: 128
mp0: tank:subvol-102-disk-1,mp=/srv,backup=1,size=64M
mp1: /mnt/media,mp=/media
net0: name=eth0,bridge=vmbr0,gw=192.0.2.1,hwaddr=${MAC},ip=192.0.2.9/24,ip6=auto,type=veth
ostype: debian
rootfs: tank:subvol-102-disk-0,size=128M
unprivileged: 1
`

export const DOMAIN = `<domain type='kvm'>
  <name>Mail_1</name>
  <uuid>${UUID}</uuid>
  <memory unit='KiB'>131072</memory>
  <vcpu current='2'>8</vcpu>
  <os><type arch='x86_64'>hvm</type></os>
  <devices>
    <disk type='file'><driver type='qcow2'/><source file='/pool/a.qcow2'/><target dev='vda' bus='virtio'/></disk>
    <disk type='block'><driver type='raw'/><source dev='/dev/pool/b'/><target dev='hda' bus='ide'/><boot order='1'/></disk>
    <interface type='network'><mac address='${MAC}'/><source network='default'/><model type='virtio'/></interface>
    <sound model='ich9'/>
  </devices>
</domain>
`

const item = (fields: object, attributes = ''): string =>
  `<Item${attributes}>${Object.entries(fields)
    .map(([name, value]) => `<r:${name}>${value}</r:${name}>`)
    .join('')}</Item>`

export const OVF = `<?xml version="1.0"?>
<Envelope xmlns:o="ovf" xmlns:r="rasd">
  <References><File o:id="a" o:href="a.vmdk"/><File o:id="b" o:href="b.img.gz" o:compression="gzip"/></References>
  <DiskSection>
    <Disk o:diskId="a" o:fileRef="a" o:capacity="8" o:capacityAllocationUnits="byte * 2^20" o:format="#streamOptimized"/>
    <Disk o:diskId="b" o:fileRef="b" o:capacity="1048576"/>
    <Disk o:diskId="c" o:capacity="2097152"/>
  </DiskSection>
  <DeploymentOptionSection><Configuration o:id="large"/><Configuration o:id="small" o:default="true"/></DeploymentOptionSection>
  <VirtualSystem o:id="Router &amp; more">
    <VirtualHardwareSection>
      ${item({ InstanceID: 1, ResourceType: 3, VirtualQuantity: 2 }, ' o:configuration="small"')}
      ${item({ InstanceID: 1, ResourceType: 3, VirtualQuantity: 16 }, ' o:configuration="large"')}
      ${item({ InstanceID: 2, ResourceType: 4, VirtualQuantity: 96, AllocationUnits: 'MegaBytes' })}
      ${item({ InstanceID: 3, ResourceType: 20, ResourceSubType: 'AHCI' })}
      ${['a', 'b', 'c'].map((id) => item({ InstanceID: id, ResourceType: 17, Parent: 3, HostResource: `ovf:/disk/${id}` })).join('\n')}
      ${item({ InstanceID: 4, ResourceType: 10, ResourceSubType: 'VmxNet3', Connection: 'NAT', Address: MAC })}
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
`

export const COMPOSE = `name: shop
x-small: &small
  image: registry.example/app:\${TAG:-1.4}
  mem_limit: 64m
  cpus: 1
services:
  web:
    <<: *small
    command: sh -c 'trap exit TERM; echo "$$GREETING" >/index.html; httpd -h /; sleep 9999 & wait'
    environment:
      - GREETING=a=b
    ports:
      - 8080:80
      - { target: 80, published: 8081, host_ip: 127.0.0.1 }
    depends_on: [db]
    volumes:
      - ./app.conf:/etc/app.conf
  db:
    <<: *small
    mem_limit: 96m
    command: [sh, -c, 'trap exit TERM; httpd -h /var/lib/app; sleep 9999 & wait']
    environment:
      VERSION: 1.10
      DB_PASSWORD: \${PASSWORD-it's}
      ROOT_PASSWORD_FILE: /run/secrets/root
    secrets: [root]
    volumes:
      - { type: volume, source: data, target: /var/lib/app }
    healthcheck:
      test: [CMD, wget, -qO-, 'http://db/seed']
      interval: 1500ms
    cap_add: [NET_ADMIN]
volumes:
  data:
secrets:
  root: { file: root.txt }
`
