/** The text of a NIC, and what the other NICs of a VM keep when one is removed. */
import test from 'ava'
import { nicOf } from '../../../node/cli/commands/vms/nic-flag.ts'
import { macOf } from '../../../node/vm/mac.ts'
import { nicText } from '../../../node/vm/nic-text.ts'
import { nic as nicSchema } from '../../../node/vm/spec/spec-devices.ts'
import type { VmSpec } from '../../../node/vm/spec/spec.ts'
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { simulated } from '../../pairs/simulated.ts'

const NICS: VmSpec['nics'] = [
  { kind: 'user' },
  { kind: 'user', forwards: ['8022:22', '127.0.0.1:53:53/udp'] },
  { kind: 'network', network: 'user', rateMbit: 0.5, model: 'e1000e', mac: '02:00:00:00:00:01' },
  { kind: 'network', network: 'shop', fixedAddress: '10.77.0.9' },
  { kind: 'lan', address: '192.0.2.9/24' },
  { kind: 'bridge', bridge: 'br0', address: '2001:db8::9/64', gateway: '2001:db8::1' },
  {
    kind: 'bridge',
    bridge: 'br0',
    vlan: 7,
    trunks: '10;20-29',
    address: '192.0.2.9/24',
    gateway: '192.0.2.1',
    address6: '2001:db8::9/64',
    gateway6: '2001:db8::1',
    nameServers: ['192.0.2.2', '192.0.2.3'],
  },
]

test('--nic reads back every key of a NIC from its text', (t) => {
  // The site writes the first of these keys, and `vm rule` the others.
  const others = ['byPermission', 'rules', 'default']
  t.deepEqual(
    [...new Set([...NICS.flatMap(Object.keys), ...others])].toSorted(),
    Object.keys(nicSchema.shape).toSorted(),
  )
  for (const nic of NICS) t.deepEqual(nicOf(nicText(nic)), nic)
})

test('after a removal the later NICs keep their MAC addresses and ports, and a new NIC gets its own address', (t) =>
  simulated(async (stage) => {
    const type = async (line: string): Promise<string> => {
      const { code, err } = await stage.type({ peer: 'harbour-1' }, line.split(' '))
      return `${code} ${err}`
    }
    const stored = () => {
      const vms = Object.values(stage.cluster.host('harbour-1').node!.context.agreement.site.state.vms)
      return vms.find(({ name }) => name === 'web')!
    }
    const nics = () => specOf(stored()).nics
    const macs = () => nics().map(({ mac }, index) => mac ?? macOf(stored().id, index))
    const cards = '--nic user --nic shop --nic user --nic user,forward=8022:22'
    t.regex(await type(`vm create web --image guest --no-start ${cards}`), /^0/)
    const kept = macs().toSpliced(1, 1)
    t.regex(await type('vm set web --remove-nic 1'), /^0/)
    t.deepEqual(macs(), kept)
    const repeated = nics().map((nic) => `--nic ${nicText(nic)}`)
    t.regex(await type(`vm set web ${repeated.join(' ')} --nic shop`), /^0/)
    t.deepEqual(macs().slice(0, 3), kept)
    t.is(new Set(macs()).size, 4)
    t.deepEqual(
      nics().map(({ forwards }) => forwards),
      [undefined, undefined, ['8022:22'], undefined],
    )
    t.regex(await type('vm set web --remove-nic 4'), /^2 .*has no such NIC/)
    t.regex(await type('vm set web --remove-nic 0 --nic user'), /^2 .*exclude each other/)
    t.regex(await type('vm set web --nic user,forward=80:80 --forward 81:81'), /^2 .*one of the two ways/)
    t.regex(await type('vm set web --nic shop,forward=80:80'), /^2 /)
  }))
