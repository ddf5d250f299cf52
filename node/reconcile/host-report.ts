/**
 * Presents this host's grants to a Raft group that was recovered (node/state/recovery.ts). The host first proposes
 * every grant or change that the group's records lack, including grants that it has given up. It then proposes that the
 * list is complete. The group trusts its records only after every host has done so. A host that was restored from a
 * backup cannot know whether its list is complete, so it skips the last step.
 *
 * Invariant: nothing is presented while a grant is being written, so no grant from the old log can appear afterwards.
 */
import { compareEpochs, compareHomes } from '../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import { partsAhead } from '../../protocols/record-version.ts'
import type { Grant, HolderPromise } from '../../storage/records.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { UnconfirmedGrants } from '../cluster/data-folder/unconfirmed-grants.ts'
import { loggedRecord, mergeGrant, type WholeRecord } from '../state/merge-record.ts'
import { homeOf } from '../state/mesh.ts'
import { generationOf, isUnheard } from '../state/recovery.ts'
import { hasOtherDisks, takesDisksFrom } from '../state/released/unversioned-records.ts'
import { deletedUnder } from '../state/site.ts'
import { isSameRecord } from '../vm/record.ts'
import type { Vms } from './vms.ts'
import { inOrder } from '../base/tasks.ts'
import { transition } from '../state/site-commands/transitions.ts'

/** The fields of a grant that the mesh's group needs. A site's group needs the VM's whole record. */
type Held = Pick<Grant, 'vm' | 'epoch' | 'disks'>
type HeldInSite = Held & WholeRecord

type Presented = { readonly host: PeerId; readonly generation: number; readonly held: HeldInSite }

export function presentToSite(
  agreement: Agreement,
  { host, generation, held }: Presented,
  done: Done<unknown>,
): void {
  agreement.proposeSite(
    transition(agreement.site, { kind: 'present-grant', generation, host, ...held }),
    done,
  )
}

/**
 * Returns what this host reports to a recovered log for a grant: the grant's record of the VM, merged with the record
 * in the site's log.
 */
export const reportOf = ({ site }: Agreement, grant: Grant): HeldInSite => ({
  ...mergeGrant(site.state, grant),
  vm: grant.vm,
  epoch: grant.epoch,
  disks: grant.disks,
})

type Dependencies = {
  readonly self: PeerId
  readonly site: string
  readonly agreement: Agreement
  readonly vms: Vms
  readonly unconfirmedGrants: UnconfirmedGrants
}

/**
 * Whether a VM's grant has changes that a recovered log lacks, under the same epoch. Such a grant does not follow the
 * log until this host has proposed it to the recovered group, so that nothing that this host has applied is undone.
 */
export function isAheadOfLog(
  {
    agreement: { site },
    self,
    unconfirmedGrants,
  }: Pick<Dependencies, 'agreement' | 'self' | 'unconfirmedGrants'>,
  grant: Grant,
): boolean {
  const record = site.state.vms[grant.vm]
  if (grant.generation === site.generation) return false
  if (record?.host !== self || compareEpochs(record.epoch, grant.epoch) !== 0) return false
  if (grant.version !== undefined)
    return (
      partsAhead(grant.version, record.version).size > 0 || (!record.version && !isSameRecord(grant, record))
    )
  return (
    takesDisksFrom(site.state, site.level, self) &&
    unconfirmedGrants.knowsAll('site') &&
    hasOtherDisks(grant, record)
  )
}

export class HostReport {
  readonly #deps: Dependencies
  readonly #inProgress = { mesh: false, site: false }
  /**
   * For each Raft group, the generation to which this host has presented its grants without being able to declare the
   * list complete.
   */
  readonly #incomplete = { mesh: 0, site: 0 }
  /**
   * The reason for reporting this host's grants again, although the site's group did not ask for them. `replaced` means
   * that another generation's log has replaced this peer's. `started` means that this may have happened before the
   * peer's restart; then the grants are reported only to a recovered group.
   */
  #repetition: 'started' | 'replaced' | undefined = 'started'

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /**
   * Reports this host's grants to a recovered Raft group that is waiting for them. It is called repeatedly until the
   * mesh's and the site's groups have them all.
   */
  update(): void {
    const { agreement, self, unconfirmedGrants, vms } = this.#deps
    if (!vms.isSettled || unconfirmedGrants.whyCatchingUp() !== undefined) return
    if (!this.#inProgress.mesh && this.#isAwaited('mesh'))
      this.#present('mesh', this.#unknownToMesh(), ({ vm, epoch, disks }, generation, done) =>
        agreement.proposeMesh({ kind: 'present-grant', peer: self, vm, epoch, disks, generation }, done),
      )
    const isRepeated =
      this.#repetition === 'replaced' ||
      (this.#repetition === 'started' && generationOf(agreement.site.state) > 0)
    const ahead = vms.grants().filter((grant) => isAheadOfLog(this.#deps, grant))
    if (!this.#inProgress.site && (isRepeated || this.#isAwaited('site') || ahead.length > 0))
      this.#present(
        'site',
        [
          ...this.#lostDeletions(),
          ...this.#unknownToSite(),
          ...ahead.map((grant) => reportOf(agreement, grant)),
        ],
        (held, generation, done) => presentToSite(agreement, { host: self, generation, held }, done),
      )
  }

  repeat(): void {
    this.#repetition = 'replaced'
  }

  #isAwaited(group: 'mesh' | 'site'): boolean {
    const { state } = this.#deps.agreement[group]
    return isUnheard(state, this.#deps.self) && this.#incomplete[group] !== generationOf(state)
  }

  #unknownToMesh(): Held[] {
    const { state } = this.#deps.agreement.mesh
    return [...this.#grants(), ...this.#givenUp()].filter(
      ({ vm, epoch }) => compareHomes(epoch, homeOf(state, vm).epoch) > 0,
    )
  }

  /**
   * Returns this host's promises not to run a VM again, for VMs whose grants it has given up. If a VM was passed on to
   * a host that is silent now, or was deleted, only the promise shows that older grants are void. Without the promise,
   * the recovered Raft group would let an earlier host run the VM again.
   */
  #givenUp(): HolderPromise[] {
    const { vms } = this.#deps
    return vms.promises().filter(({ vm, m }) => m === undefined && vms.grantOf(vm) === undefined)
  }

  /**
   * Returns this host's grants that the site's Raft group lacks. A VM that now belongs to another site is left to that
   * site. A group that was never recovered has lost nothing: it lacks only the VMs that were created in a competing
   * recovery that lost to it.
   */
  #unknownToSite(): HeldInSite[] {
    const { mesh, site } = this.#deps.agreement
    const passedOn = this.#givenUp().flatMap(({ vm, epoch }) => {
      const { [vm]: record } = site.state.vms
      return record === undefined || record.host === this.#deps.self
        ? []
        : [{ ...loggedRecord(site.state, record), vm, epoch, disks: record.disks }]
    })
    const held = this.#grants().map((grant) => reportOf(this.#deps.agreement, grant))
    return [...held, ...passedOn].filter(({ vm, epoch }) => {
      const record = site.state.vms[vm]
      const isKnown = record !== undefined || deletedUnder(site.state, vm) !== undefined
      if (generationOf(site.state) === 0 && isKnown) return false
      if (record !== undefined && compareEpochs(record.epoch, epoch) >= 0) return false
      const home = homeOf(mesh.state, vm)
      return home.site === this.#deps.site || compareHomes(epoch, home.epoch) > 0
    })
  }

  /** Returns the VMs that this host has deleted and that the site's log still has, marked as being deleted. */
  #lostDeletions(): HeldInSite[] {
    const { state } = this.#deps.agreement.site
    return this.#givenUp().flatMap(({ epoch, isDeleted, vm }): HeldInSite[] => {
      const record = state.vms[vm]
      if (!isDeleted || !record || compareEpochs(record.epoch, epoch) > 0) return []
      return [
        {
          version: [],
          ...loggedRecord(state, record),
          vm,
          epoch,
          disks: record.disks,
          deleting: true,
          wanted: 'stopped',
        },
      ]
    })
  }

  /**
   * Returns the grants that it may report to a recovered Raft group. An unconfirmed grant came with a replaced data
   * folder. If its guest does not run and the site has no record of the VM, the VM was probably deleted since, so that
   * grant is left out.
   */
  #grants(): Grant[] {
    const { agreement, unconfirmedGrants, vms } = this.#deps
    const isKnown = (vm: VmId): boolean => vms.runs(vm) || agreement.site.state.vms[vm] !== undefined
    return vms.grants().filter(({ vm }) => unconfirmedGrants.whyUnconfirmed(vm) === undefined || isKnown(vm))
  }

  /**
   * Proposes this host's grants to a recovered Raft group one after another, and declares the list complete only after
   * all were accepted.
   */
  #present<H>(
    group: 'mesh' | 'site',
    grants: readonly H[],
    propose: (held: H, generation: number, done: Done<unknown>) => void,
  ): void {
    const generation = generationOf(this.#deps.agreement[group].state)
    this.#inProgress[group] = true
    const end = (): void => void (this.#inProgress[group] = false)
    inOrder(
      grants,
      (held, next: Done<unknown>) => propose(held, generation, next),
      ({ ok }) => (ok ? this.#proposeEnd(group, generation, end) : end()),
    )
  }

  #proposeEnd(group: 'mesh' | 'site', generation: number, done: () => void): void {
    const { agreement, self, unconfirmedGrants } = this.#deps
    if (isUnheard(agreement[group].state, self) && !unconfirmedGrants.knowsAll(group)) {
      this.#incomplete[group] = generation
      if (group === 'site') this.#repetition = undefined
      return done()
    }
    if (group === 'mesh') return agreement.proposeMesh({ kind: 'presented', peer: self, generation }, done)
    agreement.proposeSite({ kind: 'presented', host: self, generation }, (outcome) => {
      if (outcome.ok && generation === generationOf(agreement.site.state)) this.#repetition = undefined
      done()
    })
  }
}
