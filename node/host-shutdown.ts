/**
 * Shuts down the guests when this peer is stopped because its host goes down. When only the peer is stopped, its guests
 * run on. Systemd tells the two apart; on a host without it, guests are never shut down here.
 */
import type { Config } from './base/config/config.ts'
import type { Peer } from './endpoints/control/peer.ts'
import type { Log } from './base/log.ts'
import { extendTimeout, isHostGoingDown } from './base/systemd.ts'

/** The time that the peer itself may take to stop after its guests, with some reserve. */
const DRAIN_SECONDS = 40

/**
 * Shuts down the guests, and resolves when they are off or the timeout has passed. Resolves at once if the host is not
 * going down.
 */
export async function endGuestsWithHost(
  peer: Peer,
  { hostShutdown: { seconds, kill } }: Pick<Config, 'hostShutdown'>,
  log: Log,
): Promise<void> {
  if (seconds === 0 || !(await isHostGoingDown())) return
  log.info({ seconds }, 'this host goes down: its guests are being shut down')
  await extendTimeout(seconds + DRAIN_SECONDS)
  const running = await new Promise<readonly string[]>((resolve) =>
    peer.shutDownGuests({ limitMs: seconds * 1_000, kill }, resolve),
  )
  if (running.length > 0) log.warn({ running }, 'these guests did not shut down in time')
}
