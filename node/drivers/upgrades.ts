/**
 * Defines the port through which a fleet of hosts changes this host's release, configuration and operating system. The
 * peer prepares a change, and the *updater* makes it (node/cluster/peers/updater.ts). The updater is a process of the
 * last known-good ("proven") release, so it works even if the new release is broken.
 *
 * Invariant: the peer writes the upgrade record only while that record has no `trial` (a change under test), or after
 * it has stopped the updater.
 */
import type { ImageId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'

export type Setup = {
  /** The id of the release's image. It is empty for a package that was installed by hand. */
  readonly release: string
  /** The text of the fleet's configuration file, or an empty string if there is no such file. */
  readonly config: string
  /** The fleet's name for a state of the operating system, or an empty string if the fleet names no state. */
  readonly os: string
}

/**
 * The number and creation time of a signed revision. Hosts order revisions by `madeMs`, because a recreated fleet
 * counts from 1 again.
 */
type Stamp = { readonly revision: number; readonly madeMs: number }

export type Trial = Stamp & {
  readonly phase: 'waiting' | 'switching' | 'checking' | 'baking' | 'returning' | 'returned' | 'keeping'
  readonly to: Setup
  readonly deadlineMs: number
  readonly bakeMs: number
  /** The number of times that the updater has started since it began to switch this host to the new revision. */
  readonly starts?: number
  /**
   * The host's state before its upgrade, which must hold again afterwards: the ids of the running guests, and whether
   * any other peer was connected.
   */
  readonly before?: { readonly guests: readonly string[]; readonly isConnected: boolean }
  /**
   * The id of the boot during which a reboot became necessary. The updater reboots the host while this boot is still
   * current.
   */
  readonly rebootFrom?: string
  /** VMs that were moved away for a reboot, until they have moved back. */
  readonly moved?: readonly string[] | undefined
  /**
   * The trial of an earlier revision that was still in its observation period (its bake) when this trial began. That
   * period restarts if this trial does not get its turn to change the host.
   */
  readonly interrupted?: Trial | undefined
  readonly fault?: Fault
  /**
   * Whether the peer that ordered the phase `keeping`, which makes the upgrade permanent, holds the feature level back
   * until it restarts.
   */
  readonly holdsLevel?: boolean
}

/**
 * The reason why the trial of an upgrade failed. `isOfContact` means that the host lost contact with other peers, which
 * a cut link would also explain.
 */
export type Fault = { readonly why: string; readonly isOfContact?: boolean }

export type UpgradeRecord = {
  /** The latest revision of the fleet of hosts to which this host has upgraded successfully. */
  readonly revision: number
  /**
   * The current state of the operating system, named as in `Setup.os`. It is absent while `upgrade.osCommand` changes
   * the system.
   */
  readonly os?: string | undefined
  /** The last stable revision, to which the host rolls back. Its release is the last known-good (proven) release. */
  readonly kept: Stamp & Omit<Setup, 'release'>
  readonly trial?: Trial | undefined
  readonly failed?: { readonly revision: number; readonly why: string } | undefined
  /** A revision that was rolled back once because the host lost contact. It gets one more attempt. */
  readonly doubted?: number | undefined
  /** Why the last attempt to upgrade this host has ended without a result. */
  readonly note?: string | undefined
}

export const NO_UPGRADES: UpgradeRecord = {
  revision: 0,
  os: '',
  kept: { revision: 0, madeMs: 0, config: '', os: '' },
}

/**
 * The installed releases, by image id, and the fleet's configuration. `current` is the release with which the peer
 * starts.
 */
type Installed = {
  readonly current: string
  readonly proven: string
  readonly staged: string
  readonly config: string
}

export type OsStep = 'stage' | 'try' | 'commit' | 'back'

export type Upgrades = {
  /** The public keys of `upgrade.signers`. */
  readonly signers: readonly string[]
  /** The host's processor architecture, as Debian names it. */
  readonly arch: string
  /**
   * The feature level of the last known-good release, if it was lower than the running release's level when this
   * process started.
   */
  readonly heldLevel: number | undefined
  /** The path to which a release's archive is written before it is staged. */
  readonly archive: string
  read(): UpgradeRecord
  write(record: UpgradeRecord, done: Done<void>): void
  installed(): Installed
  /** Makes an image of those parts of the installed release that the next release probably shares. */
  importInstalled(done: Done<ImageId>): void
  /**
   * Unpacks `archive` beside the installed release. Refuses a release for another architecture, and an older release
   * unless `mayBeOlder` is set.
   */
  stage(release: string, mayBeOlder: boolean, done: Done<void>): void
  /**
   * Selects the release and configuration for the peer's next start. The release must be the newly unpacked (staged) or
   * the last known-good (proven) release.
   */
  use(setup: Omit<Setup, 'os'>, done: Done<void>): void
  /**
   * Has dpkg install the current release, which thereby becomes the last known-good (proven) release. A later rollback
   * to the present setup then needs no disk space.
   */
  keep(done: Done<void>): void
  /** Runs one step of an operating system change. It is absent if `upgrade.osCommand` is not configured. */
  readonly changeOs?: (step: OsStep, os: string, done: Done<{ needsReboot: boolean }>) => void
  /**
   * Controls the host's services. `restart-peer` completes once the old peer has exited, and does not wait for the new
   * peer.
   */
  control(action: 'start-updater' | 'stop-updater' | 'restart-peer' | 'reboot', done: Done<void>): void
}

export const keptSetup = (host: Upgrades, { kept: { config, os } }: UpgradeRecord): Setup => ({
  release: host.installed().proven,
  config,
  os,
})

export function isInUse(host: Upgrades, record: UpgradeRecord, setup: Setup): boolean {
  const { config, current } = host.installed()
  return current === setup.release && config === setup.config && record.os === setup.os
}
