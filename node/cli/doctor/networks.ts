/** Looks at what networks need of this host, for `godwit doctor`. */
import { textOf } from '../../base/files.ts'
import { runProgram } from '../../base/program.ts'
import type { Facts } from './checks.ts'
import { firewallsIn } from './firewalls.ts'
import { hostDevices } from '../../drivers/network/linux/host-network.ts'
import { run } from '../../drivers/network/linux/programs.ts'
import { VETH } from '../../drivers/network/render/wiring.ts'
import { whyNoNetwork } from '../../placement/needs.ts'
import type { PeerView } from '../../rpc/views.ts'
import { unlessOlder } from '../failures.ts'
import type { Session } from '../session.ts'

const IPTABLES = { timeoutMs: 5_000, outputBytesMax: 16 * 1024 * 1024 }

/** Undefined in a mesh without networks, and on a host that has neither guests nor routers. */
export async function networkFacts(session: Session, own: PeerView | undefined): Promise<Facts['networks']> {
  const networks = (await unlessOlder(session.get('network.list'))) ?? []
  if (networks.length === 0) return undefined
  const fault = own?.routerFault
  const isUsed = fault !== undefined || hostDevices().some((name) => VETH.test(name))
  if (!isUsed && own?.driver === 'none') return undefined
  // The peer may have other rights and another PATH than this command.
  const { lacks = [], lans = [] } = (await session.get('host.abilities')).abilities?.networks ?? {}
  const overlaps = networks.flatMap((network) => whyNoNetwork(network, { lacks: [], lans }) ?? [])
  return { isUsed, fault, lacks, overlaps, firewalls: await rulesOfHost().then(firewallsIn, () => undefined) }
}

async function rulesOfHost(): Promise<string> {
  // Otherwise the question would load its modules.
  const hasLegacy = textOf('/proc/net/ip_tables_names').includes('filter')
  const legacy = hasLegacy ? await runProgram(['iptables-legacy', '-S'], IPTABLES).catch(() => '') : ''
  return legacy + (await run('nft', ['--terse', 'list', 'ruleset']))
}
