/**
 * Three real sites of one peer each, and one VM with `failover: site`. The VM runs at harbour or at hill, and the other of the two holds
 * its replica. The peer at vale only votes. It needs root.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { textOf } from '../../../node/base/files.ts'
import { machineFolder, type MachineFolder } from '../../../node/drivers/common/machine-folder.ts'
import type { VmView } from '../../../node/rpc/views.ts'
import { SITE_LEASE_MS, SITE_LEASE_RENEW_MS } from '../../../protocols/limits.ts'
import { guestsOn } from '../../e2e/guests.ts'
import { type Peer, until } from '../../e2e/support.ts'
import { openLab } from '../../lab/lab.ts'
import { run } from '../../lab/namespaces.ts'
import type { Life, Tick } from './tally.ts'
import { VmLab, WITNESS } from './vm-lab.ts'

export const VM = 'web'
export const RPO_MS = 30_000
export const LINK = { rateMbit: 200, rttMs: 80 }
/** A takeover loses at most this much of the guest's writes. */
export const LOST_MS_MAX = RPO_MS + SITE_LEASE_MS
/**
 * The last tick of a guest comes within these times after its site is cut off. The earliest is 25 s less 0.2 s, because the cut may hit
 * a renewal in flight (80 ms), and the guest ticks only every 110 ms.
 */
export const FROZEN_MS = { least: SITE_LEASE_MS - SITE_LEASE_RENEW_MS - 200, most: SITE_LEASE_MS }

const SITES = [
  { name: 'harbour', peers: ['crane'] },
  { name: 'hill', peers: ['mast'] },
  { name: 'vale', peers: [WITNESS] },
]
/** A site that has returned gets this time to be dialled again and to receive a replica. */
const RETURN_MS = 240_000

export type Roles = { readonly host: Peer; readonly holder: Peer }

/** A site is lost when its link is cut while its host runs on, or when its host loses power too. */
export type Loss = Roles & {
  readonly how: 'cut off' | 'powered off'
  readonly atMs: number
  /** The guest that ran when the site was lost. */
  readonly life: Life
}

export type Takeover = {
  /** The time from the loss to the first tick at the holder. */
  readonly firstTickMs: number
  /** The time from the loss to the last tick of the old guest. */
  readonly lastTickMs: number
  /** The old guest ran for this long after the count that the new guest has booted with. */
  readonly lostMs: number
  /** Whether the old guest has ticked after the new guest booted, or a third guest has booted. */
  readonly isDoubleRun: boolean
}

export class ThreeSites extends VmLab {
  /** The VM runs at harbour, and has no replica yet. */
  static async open(): Promise<ThreeSites> {
    const sites = new ThreeSites(await openLab({ sites: SITES, ...LINK }), SITES, VM, 'counter')
    await sites.form()
    return sites
  }

  /** Waits until the host on which the guest has counted last reports the VM as armed. */
  async armed(): Promise<Roles> {
    const host = this.peer(this.tally.newest.host)
    const { siteFailover } = await this.untilView(
      host,
      'to be armed',
      (view) => view.host === host.name && view.state === 'running' && view.siteFailover?.state === 'armed',
    )
    return { host, holder: this.peer(siteFailover?.at.split('/').at(-1) ?? '') }
  }

  async untilView(peer: Peer, what: string, holds: (view: VmView) => boolean): Promise<VmView> {
    let view: VmView | undefined
    const isReached = async (): Promise<boolean> => {
      view = await this.view(peer)
      return view !== undefined && holds(view)
    }
    await until(`${VM} ${what}`, isReached, RETURN_MS).catch((error: Error) => {
      const { host, siteFailover, state, why } = view ?? {}
      throw new Error(`${error.message}: ${JSON.stringify({ host, state, why, siteFailover })}`)
    })
    return view as VmView
  }

  /** Orders the guest to write, and waits until its host has merged the disk, the holder has those writes, and the VM is armed. */
  async writePastMerge({ host }: Roles): Promise<void> {
    await this.writeUntilMerged(host, [host])
    // The guest counts again when it has written everything.
    await this.counted()
    const at = new Date().toISOString()
    await this.untilView(host, 'to have a replica', ({ safeAt }) => (safeAt ?? '') > at)
    await this.armed()
  }

  /** Waits until the holder has confirmed the next renewal of the lease, which the host writes to the guest's fence file. */
  async renewed(host: Peer): Promise<void> {
    const fence = (): string => textOf(this.folderOn(host).file('fence'), 'latin1')
    const before = fence()
    await until('a renewal of the lease', () => fence() !== before, this.limitMs)
  }

  folderOn({ folder }: Peer): MachineFolder {
    return machineFolder(join(folder, 'machines'), this.id)
  }

  /** Makes the VM's site lost, `afterMs` after a renewal of its lease. */
  async lose(roles: Roles, how: Loss['how'], afterMs: number): Promise<Loss> {
    if (how === 'cut off') await this.#hideGuest(roles)
    await this.renewed(roles.host)
    await sleep(afterMs)
    const loss = { ...roles, how, atMs: performance.now(), life: this.tally.lives.at(-1) as Life }
    await this.lab.down(roles.host.site)
    if (how === 'powered off') await this.pullPlug(roles.host)
    return loss
  }

  async takenOver({ holder }: Loss): Promise<void> {
    await until(
      `${VM} to count at ${holder.name}`,
      () => this.tally.newest.host === holder.name,
      this.limitMs,
    )
  }

  /** Brings a lost site back, and waits until its guest has ended and the VM is armed towards that site. */
  async bringBack({ host, how }: Loss): Promise<Roles> {
    await this.lab.up(host.site)
    if (how === 'powered off') await this.boot(host)
    await until('the old guest to end', async () => (await guestsOn(host)).length === 0, RETURN_MS)
    return this.armed()
  }

  /** Returns what the guests' serial logs show of a takeover. A double run is ruled out only after `bringBack`. */
  measure({ atMs, holder, life }: Loss): Takeover {
    const { lives } = this.tally
    this.tally.look()
    const later = lives.slice(lives.indexOf(life) + 1)
    const next = later.find(({ host }) => host === holder.name)
    const first = next?.ticks[0]
    if (next === undefined || first === undefined) throw new Error(`${holder.name} has not taken ${VM} over`)
    const last = life.ticks.at(-1) as Tick
    if (next.boot.count < life.boot.count)
      throw new Error(
        `${holder.name} boots with ${next.boot.count}, but the old guest began at ${life.boot.count}`,
      )
    const kept = life.ticks.findLast(({ count }) => count <= next.boot.count) ?? life.boot
    return {
      firstTickMs: first.atMs - atMs,
      lastTickMs: last.atMs - atMs,
      lostMs: last.atMs - kept.atMs,
      isDoubleRun: last.atMs >= next.boot.atMs || later.length > 1,
    }
  }

  /**
   * Hides the host's guest from the holder, as it would be hidden on another machine. A peer refuses to start a VM whose QEMU it finds
   * in /proc. The mount is in the namespace that `ip netns exec` has made for the holder's peer, and ends with the guest.
   */
  async #hideGuest({ holder, host }: Roles): Promise<void> {
    const inHolder = `nsenter --mount --target ${holder.process?.pid}`
    await run((await guestsOn(host)).map((pid) => `${inHolder} mount -t tmpfs -o ro none /proc/${pid}`))
  }
}
