/**
 * Presents this host's grants to a group that was recovered (node/state/recovery.ts): first every grant that the group's records lack, also
 * those that it has given up since, then that these were all. The group trusts its records only after every host has done so. A host that
 * was restored from a backup cannot know whether these were all, so it does not say so.
 *
 * Invariant: nothing is presented while a grant is being written, so none that the old log gave can follow.
 */
import { compareEpochs, compareHomes } from '../../protocols/epoch.ts'
import { TRANSITIONS } from '../../protocols/features.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import { recordOf, type VmRecord } from '../../protocols/vm-record.ts'
import type { Grant, HolderPromise } from '../../storage/records.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { UnconfirmedGrants } from '../cluster/data-folder/unconfirmed-grants.ts'
import { homeOf } from '../state/mesh.ts'
import { generationOf, isUnheard } from '../state/recovery.ts'
import { deletedUnder } from '../state/site.ts'
import { slotted } from '../vm/disk-slots.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { Vms } from './vms.ts'
import { inOrder } from '../base/tasks.ts'
import { transition } from '../state/site-commands/transitions.ts'

/** What the mesh's group has to know, and a site's. */
type Held = Pick<Grant, 'vm' | 'epoch' | 'disks'>
type HeldInSite = Held & VmRecord & Pick<Grant, 'deleting'>

type Presented = { readonly host: PeerId; readonly generation: number; readonly held: HeldInSite }

export function presentToSite(
  agreement: Agreement,
  { host, generation, held }: Presented,
  done: Done<unknown>,
): void {
  const { vm, epoch, disks, deleting } = held
  const presented = { ...recordOf(held), vm, epoch, disks, deleting, host }
  agreement.proposeSite(transition(agreement.site, { kind: 'present-grant', generation, ...presented }), done)
}

type Dependencies = {
  readonly self: PeerId
  readonly site: string
  readonly agreement: Agreement
  readonly vms: Vms
  readonly unconfirmedGrants: UnconfirmedGrants
}

/**
 * Whether a recovered log may have lost a change of the VM's disks. The grant says which volume each disk on this host is, so it is
 * kept until it has been presented. Following the log instead would make a detached volume anew, and drop an attached one.
 */
export function hasUnpresentedDisks(
  {
    agreement: { site },
    self,
    unconfirmedGrants,
  }: Pick<Dependencies, 'agreement' | 'self' | 'unconfirmedGrants'>,
  grant: Grant,
): boolean {
  if (site.level < TRANSITIONS || !isUnheard(site.state, self) || grant.generation === site.generation)
    return false
  const record = site.state.vms[grant.vm]
  if (record?.host !== self || compareEpochs(record.epoch, grant.epoch) !== 0) return false
  return unconfirmedGrants.knowsAll('site') && layoutOf(record) !== layoutOf(grant)
}

function layoutOf(vm: { readonly spec: string }): string {
  const { disks, removedDisks = [] } = specOf(vm)
  return JSON.stringify(
    [disks, removedDisks].map((each) => slotted({ disks: each }).map(({ slot, volume }) => [slot, volume])),
  )
}

export class GrantPresentation {
  readonly #deps: Dependencies
  readonly #inProgress = { mesh: false, site: false }
  /** The generation to which this host has presented what it has, without being able to say that it was all. */
  readonly #incomplete = { mesh: 0, site: 0 }
  /**
   * Grants are presented again, though the group did not ask for them. `replaced`: another generation's log took the place of this
   * peer's. `started`: that may have happened before the restart; then only a recovered group is told.
   */
  #repetition: 'started' | 'replaced' | undefined = 'started'

  constructor(deps: Dependencies) {
    this.#deps = deps
  }

  /** Called until the groups have everything. */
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
    if (!this.#inProgress.site && (isRepeated || this.#isAwaited('site')))
      this.#present('site', [...this.#unknownToSite(), ...this.#withOtherDisks()], (held, generation, done) =>
        presentToSite(agreement, { host: self, generation, held }, done),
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
   * If a VM was passed on to a host that is silent now, or was deleted, only the promise shows that older grants are void. Without it the
   * group would let an earlier holder run the VM again.
   */
  #givenUp(): HolderPromise[] {
    const { vms } = this.#deps
    return vms.promises().filter(({ vm, m }) => m === undefined && vms.grantOf(vm) === undefined)
  }

  /**
   * A VM whose home is in another site by now is left to that site. A group that was never recovered has lost nothing: it lacks only
   * VMs that were created in the generation that gave way to it.
   */
  #unknownToSite(): HeldInSite[] {
    const { mesh, site } = this.#deps.agreement
    const passedOn = this.#givenUp().flatMap(({ vm, epoch }) => {
      const { [vm]: record } = site.state.vms
      return record === undefined || record.host === this.#deps.self ? [] : [{ ...record, vm, epoch }]
    })
    return [...this.#grants(), ...passedOn].filter(({ vm, epoch }) => {
      const record = site.state.vms[vm]
      const isKnown = record !== undefined || deletedUnder(site.state, vm) !== undefined
      if (generationOf(site.state) === 0 && isKnown) return false
      if (record !== undefined && compareEpochs(record.epoch, epoch) >= 0) return false
      const home = homeOf(mesh.state, vm)
      return home.site === this.#deps.site || compareHomes(epoch, home.epoch) > 0
    })
  }

  #withOtherDisks(): Grant[] {
    return this.#grants().filter((grant) => hasUnpresentedDisks(this.#deps, grant))
  }

  /**
   * A doubted grant came with a replaced data folder. If no guest runs and no record has the VM, it was probably deleted since, so the grant
   * is not presented.
   */
  #grants(): Grant[] {
    const { agreement, unconfirmedGrants, vms } = this.#deps
    const isKnown = (vm: VmId): boolean => vms.runs(vm) || agreement.site.state.vms[vm] !== undefined
    return vms.grants().filter(({ vm }) => unconfirmedGrants.whyUnconfirmed(vm) === undefined || isKnown(vm))
  }

  /** One after another; the end only after all of them were accepted. */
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
