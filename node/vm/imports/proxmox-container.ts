/** Translates the configuration of a Proxmox container (pct.conf). All files of its backup become its image. */
import { archIn, bytesIn, DISCONNECTED, ForeignVm, MIB, numberIn } from './foreign-vm.ts'
import { readConfig, type Settings } from './proxmox-config.ts'

export const ROOT_FILE = 'rootfs'
/** The size for a root file system without a limit. It is the size that Proxmox offers a new container. */
const ROOT_BYTES = 8_192 * MIB

export function proxmoxContainer(text: string): ForeignVm {
  const vm = new ForeignVm()
  const config = readConfig(text, vm)
  const limits = ['cores', 'cpulimit'].flatMap((key) => numberIn(key, config.take(key)) || [])
  vm.name = config.take('hostname') ?? ''
  vm.keys = {
    runtime: 'container',
    container: { system: true },
    arch: archIn(config.take('arch')),
    cpus:
      limits.length > 0
        ? Math.ceil(Math.min(...limits))
        : vm.leave('cores', 'it could use every CPU, and gets one unless --cpus says more'),
    memoryMiB: numberIn('memory', config.take('memory')) ?? 512,
    autostart: config.isOn('onboot'),
  }
  config.skip('ostype')
  if (!config.isOn('unprivileged')) vm.leave('unprivileged', 'it was privileged, and gets a user namespace')
  const root = config.parts('rootfs', 'volume')
  root.skip('volume')
  let bytes = bytesIn('rootfs.size', root.take('size')) || ROOT_BYTES
  for (const key of config.keysLike(/^mp\d+$/)) {
    const mount = config.parts(key, 'volume')
    const path = mount.take('mp') ?? ''
    const isSaved = mount.isOn('backup') && !mount.take('volume')?.startsWith('/')
    config.dropParts(key)
    if (isSaved) bytes += bytesIn(`${key}.size`, mount.take('size')) ?? 0
    vm.leave(
      key,
      isSaved
        ? `a disk of its own: the files of ${path} are in the root file system`
        : `THE FILES of ${path}: they are not in the backup`,
    )
  }
  vm.disks = [
    { key: 'rootfs', file: ROOT_FILE },
    { key: 'rootfs.size', bytes },
  ]
  for (const key of config.keysLike(/^net\d+$/)) addCard(vm, key, config)
  config.leaveRest(vm)
  return vm
}

function addCard(vm: ForeignVm, key: string, config: Settings): void {
  const card = config.parts(key)
  if (card.isOn('link_down')) {
    config.dropParts(key)
    return vm.leave(key, DISCONNECTED)
  }
  card.skip('type')
  const bridge = card.take('bridge')
  const name = `eth${vm.cards.length}`
  if ((card.take('name') ?? name) !== name) vm.leave(`${key}.name`, `the NIC is ${name}`)
  // Proxmox has written the addresses and gateways into the guest's files. The guest's network would fail to start on a
  // NIC that already had them.
  card.skip('gw', 'gw6')
  for (const part of ['ip', 'ip6'])
    if (card.take(part)?.includes('/'))
      vm.leave(
        `${key}.${part}`,
        `the guest sets ${card.take(part)} by itself; off a bridge, change it to DHCP`,
      )
  vm.cards.push({
    key,
    link: bridge ?? key,
    kind: bridge ? 'bridge' : undefined,
    mac: card.take('hwaddr'),
    vlan: numberIn(`${key}.tag`, card.take('tag')),
    trunks: card.take('trunks'),
    firewall: card.isOn('firewall') ? 'unknown' : undefined,
  })
}
