import test from 'ava'
import { printRule } from '../../../../node/drivers/network/rule-text.ts'
import { type Keys, specFor } from '../../../../node/vm/imports/foreign-vm.ts'
import { addFirewall } from '../../../../node/vm/imports/proxmox-firewall.ts'
import { proxmoxVm } from '../../../../node/vm/imports/proxmox-vm.ts'
import { rulesOf } from '../../../../node/vm/nic-rules.ts'

const CONFIG = `name: wiki
virtio0: local:vm-1-disk-0,size=1G
net0: virtio=02:00:00:00:00:01,bridge=vmbr0,firewall=1,tag=2
net1: virtio=02:00:00:00:00:02,bridge=vmbr1,firewall=1,tag=2
net2: virtio=02:00:00:00:00:03,bridge=vmbr1,tag=2
`
const FIREWALL = `[OPTIONS]
enable: 1
macfilter: 0
policy_out: DROP

[ALIASES]
Office 192.0.2.0/24 # the first floor

[IPSET admins] # a comment
office
2001:db8::1

[RULES]
IN SSH(ACCEPT) -i net0 -source +guest/admins -log nolog
IN REJECT -p udp -dport 53,8000:8009
|IN ACCEPT
IN Ping(ACCEPT) -i net1
OUT ACCEPT -dest office -p tcp -dport https
GROUP webserver
IN DROP -source +dc/blocked
IN ACCEPT -p tcp -sport 20
`

function imported(firewall: string | undefined, links: Record<string, Keys> = {}) {
  const vm = proxmoxVm(CONFIG)
  if (firewall !== undefined) addFirewall(vm, 'fw', firewall)
  const { left, spec } = specFor(vm, {
    keys: {},
    links: new Map(Object.entries(links)),
    takenImages: new Set(),
  })
  return {
    left: left.map(({ key }) => key),
    nics: spec.nics.map((nic) => [...rulesOf(nic).map(printRule), nic.default ?? 'allow']),
  }
}

test("each NIC keeps Proxmox's rules in their order, and every other line is named", (t) => {
  const shared = ['deny 53/udp from any to guest', 'deny 8000-8009/udp from any to guest']
  const last = ['allow 443/tcp from guest to 192.0.2.0/24', 'deny all from guest to any', 'deny']
  t.deepEqual(imported(FIREWALL), {
    nics: [
      [
        'allow 22/tcp from 192.0.2.0/24 to guest',
        'allow 22/tcp from 2001:db8::1 to guest',
        ...shared,
        ...last,
      ],
      [...shared, 'allow icmp echo-request from any to guest', ...last],
      ['allow'],
    ],
    left: ['fw: GROUP webserver', 'fw: IN DROP -source +dc/blocked', 'fw: IN ACCEPT -p tcp -sport 20'],
  })
  t.deepEqual(imported(FIREWALL.replaceAll('\n', '\r\n').toUpperCase()).nics, imported(FIREWALL).nics)
})

test('rules that are off, unknown or cannot follow their NIC are named', (t) => {
  t.deepEqual(imported(FIREWALL.replace('enable: 1', '')), {
    nics: [['allow'], ['allow'], ['allow']],
    left: ['fw'],
  })
  t.deepEqual(imported('').left, [])
  t.deepEqual(imported(undefined).left, ['net0.firewall', 'net1.firewall'])
  const mapped = imported(FIREWALL, { vmbr0: { kind: 'user' }, vmbr1: { kind: 'lan' } })
  t.deepEqual(
    mapped.nics.map(({ length }) => length),
    [1, 6, 1],
  )
  t.is(mapped.left.at(-1), 'net0.firewall')
})
