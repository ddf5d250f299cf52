/** Helpers for the commands that change a network's rules or ingress. */
import type { Method } from '../rpc/operations.ts'
import type { NetworkChange } from '../rpc/operations/network-access.ts'
import type { Session } from './session.ts'
import { portOf, splitProtocol } from '../vm/traffic.ts'

/** Sends a change of a network, prints the result, and returns the exit status. */
export async function changeNetwork(session: Session, method: Method, params: object): Promise<number> {
  const all = { name: session.word('network'), dryRun: session.has('dryRun'), ...params }
  return reportChange(session, (await session.print('network-change', method, all)) as NetworkChange)
}

/**
 * Sends a change of a published port for each `--host`, prints one result, and returns the exit status. Each host gets
 * a request of its own, because each site decides about its own hosts, and may ask for its own signature.
 */
export async function changeAtHosts(
  session: Session,
  method: 'network.publish' | 'network.unpublish',
  params: object,
): Promise<number> {
  const [first, ...others] = new Set(session.list('host'))
  if (others.length === 0) return changeNetwork(session, method, { ...params, host: first })
  const send = (host: string | undefined, dryRun: boolean) =>
    session.ask(method, { name: session.word('network'), ...params, host, dryRun })
  const dryRun = session.has('dryRun')
  // The later hosts are tried first in a dry run, so that a port in use or a mistyped name changes nothing.
  if (!dryRun) for (const host of others) await send(host, true)
  const answered = await send(first, dryRun)
  let change = answered.value
  for (const host of others)
    try {
      change = joinChanges(change, (await send(host, dryRun)).value)
    } catch (error) {
      if (!dryRun) session.warn([`this part of the change is recorded: ${change.change}`])
      throw error
    }
  await session.show('network-change', { ...answered, value: change })
  return reportChange(session, change)
}

/** Joins the results of two changes. A host that has applied the later change has applied the earlier change too. */
function joinChanges(earlier: NetworkChange, later: NetworkChange): NetworkChange {
  const asked = new Set([...later.applied, ...later.unreachable, ...later.failed.map(({ host }) => host)])
  const notAskedAgain = (host: string): boolean => !asked.has(host)
  return {
    network: later.network,
    change: `${earlier.change}; ${later.change}`,
    applied: [...earlier.applied.filter(notAskedAgain), ...later.applied].sort(),
    unreachable: [...earlier.unreachable.filter(notAskedAgain), ...later.unreachable].sort(),
    failed: [...earlier.failed.filter(({ host }) => notAskedAgain(host)), ...later.failed],
    notes: [...new Set([...earlier.notes, ...later.notes])],
  }
}

export function reportChange(session: Session, { failed, notes, unreachable }: NetworkChange): number {
  for (const note of notes) session.note(note)
  session.noteDryRun()
  if (unreachable.length > 0)
    session.warn([`these hosts are unreachable, and apply it when they are back: ${unreachable.join(', ')}`])
  session.warn(
    failed.map(({ host, why }) => `the change is recorded, but ${host} has not applied it yet: ${why}`),
  )
  return failed.length > 0 ? 7 : 0
}

/** Parses a target such as `db`, `hill/db:5432` or `dns:53/udp`. Without a port the protocol is ICMP. */
export function targetOf(text: string): { target: string; port?: number; protocol: string } {
  const colon = text.indexOf(':')
  if (colon < 0) return { target: text, protocol: 'icmp' }
  const [port, protocol = 'tcp'] = splitProtocol(text.slice(colon + 1))
  return { target: text.slice(0, colon), port: portOf(port), protocol }
}
