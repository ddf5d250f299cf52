/** Transfers with servers outside the mesh. At a metered site they are counted, and wait for its budget, unless the server is on its LAN. */
import { type Done, failed } from '../../../protocols/outcome.ts'
import type { Purpose } from '../../../protocols/traffic.ts'
import { contains } from '../../drivers/network/bridge-subnets.ts'
import type { Attempt, OnWait } from '../../observation/budgets.ts'
import type { Context } from '../context.ts'

type Outside<T> = {
  /** Of the server. Any other text stands for the internet. */
  readonly url: string
  readonly purpose: Purpose
  readonly onWait: OnWait
  /** `count` gets the bytes since its last call. */
  readonly start: (count: (bytes: number) => void, done: Done<T>) => { cancel(): void }
}

export function transferOutside<T>(
  { budgets, ports, traffic }: Context,
  { onWait, purpose, start, url }: Outside<T>,
  done: Done<T>,
): { cancel(): void } {
  if (!budgets.isMetered()) return start(() => {}, done)
  let isCancelled = false
  let running: { cancel(): void } = { cancel: () => void (isCancelled = true) }
  const counted: Attempt<T> = (ended) => start((bytes) => traffic.addOutside(purpose, bytes), ended)
  isOnLan(ports.host, url, (isNear) => {
    if (isCancelled) return done(failed({ code: 'CANCELLED', what: 'the transfer' }))
    running = isNear ? start(() => {}, done) : budgets.persist(budgets.interruptible(counted), onWait, done)
  })
  return { cancel: () => running.cancel() }
}

/** Whether the server is in a subnet of this host. The clients of a torrent may be anywhere. */
function isOnLan(host: Context['ports']['host'], url: string, done: (isNear: boolean) => void): void {
  const { hostname = '', pathname = '' } = URL.parse(url) ?? {}
  if (hostname === '' || /\.torrent$/i.test(pathname) || host.resolve === undefined) return done(false)
  const subnets = Object.values(host.addresses() ?? {}).flat()
  host.resolve(hostname.replaceAll(/[[\]]/g, ''), (address) =>
    done(address !== undefined && subnets.some((subnet) => contains(subnet, address))),
  )
}
