/** Helpers for the commands that change a network's rules or ingress. */
import type { Method } from '../rpc/operations.ts'
import type { NetworkChange } from '../rpc/operations/network-access.ts'
import { usage } from './failures.ts'
import type { Session } from './session.ts'

/** Sends a change of a network, prints the result, and returns the exit status. */
export async function changeNetwork(session: Session, method: Method, params: object): Promise<number> {
  const all = { name: session.word('network'), dryRun: session.has('dryRun'), ...params }
  return reportChange(session, (await session.print('network-change', method, all)) as NetworkChange)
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

export const portOf = (text: string): number =>
  /^[1-9]\d*$/.test(text) && Number(text) <= 65_535
    ? Number(text)
    : usage(`port ${text}: write a number from 1 to 65535`)

/** Splits the protocol from a port such as `53/udp`. */
export function splitProtocol(text: string): [rest: string, protocol: string | undefined] {
  const [, rest = text, protocol] = /^(.*)\/(tcp|udp)$/.exec(text) ?? []
  return [rest, protocol]
}

/** Parses a target such as `db`, `hill/db:5432` or `dns:53/udp`. Without a port the protocol is ICMP. */
export function targetOf(text: string): { target: string; port?: number; protocol: string } {
  const colon = text.indexOf(':')
  if (colon < 0) return { target: text, protocol: 'icmp' }
  const [port, protocol = 'tcp'] = splitProtocol(text.slice(colon + 1))
  return { target: text.slice(0, colon), port: portOf(port), protocol }
}
