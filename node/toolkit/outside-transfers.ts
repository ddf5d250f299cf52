/**
 * Runs transfers with servers outside the mesh. At a metered site the transfers are counted and wait for the site's
 * budget, unless the server is on the site's LAN.
 */
import { type Done, refuse } from '../../protocols/outcome.ts'
import type { Purpose } from '../../protocols/traffic.ts'
import { contains } from '../drivers/network/bridge-subnets.ts'
import type { Attempt, OnWait } from '../observation/budgets.ts'
import type { Context } from './context.ts'
import { cancellable, type Routine, suspend } from '../base/routine.ts'

type Outside<T> = {
  /** The URL of the server. A text that is no URL stands for a server on the internet. */
  readonly url: string
  readonly purpose: Purpose
  readonly onWait: OnWait
  readonly signal: AbortSignal
  /** Starts the transfer, which calls `count` with the bytes transferred since the previous call. */
  readonly start: (count: (bytes: number) => void, done: Done<T>) => { cancel(): void }
}

export function* transferOutside<T>(
  { budgets, ports, traffic }: Context,
  { onWait, purpose, signal, start, url }: Outside<T>,
): Routine<T> {
  const uncounted: Attempt<T> = (done) => start(() => {}, done)
  const counted: Attempt<T> = (done) => start((bytes) => traffic.addOutside(purpose, bytes), done)
  if (!budgets.isMetered()) return yield* cancellable(signal, uncounted)
  const isNear = yield* isOnLan(ports.host, url)
  if (signal.aborted) refuse({ code: 'CANCELLED', what: 'the transfer' })
  if (isNear) return yield* cancellable(signal, uncounted)
  return yield* cancellable(signal, (done) => budgets.persist(budgets.interruptible(counted), onWait, done))
}

/** Whether the server is in a subnet of this host. False for a torrent, whose clients may be anywhere. */
function* isOnLan(host: Context['ports']['host'], url: string): Routine<boolean> {
  const { hostname = '', pathname = '' } = URL.parse(url) ?? {}
  if (hostname === '' || /\.torrent$/i.test(pathname) || host.resolve === undefined) return false
  const subnets = Object.values(host.addresses() ?? {}).flat()
  const name = hostname.replaceAll(/[[\]]/g, '')
  const address = yield* suspend<string | undefined>((resume) => host.resolve?.(name, resume))
  return address !== undefined && subnets.some((subnet) => contains(subnet, address))
}
