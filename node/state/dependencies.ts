/**
 * Keeps `dependsOn` in step with the names of a site's VMs. It is part of the site's state machine, so it is
 * deterministic and defined for every input.
 *
 * Invariant: a rename changes the VM and all VMs that depend on it in one entry, or nothing. No command that was made
 * from a spec before the rename brings the old name back.
 */
import { SPEC_BYTES_MAX } from '../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { SiteState, SiteVm } from './site.ts'
import { agreedSpec } from './vm-spec.ts'

type Stored = { readonly spec: string }

/**
 * Returns the names in a spec's `dependsOn`. The validation of log entries does not cover this key, so its value may be
 * anything.
 */
export function dependenciesOf(vm: Stored): readonly string[] {
  const { dependsOn } = agreedSpec(vm) as { dependsOn?: unknown }
  return Array.isArray(dependsOn) ? dependsOn.filter((each) => typeof each === 'string') : []
}

/**
 * Returns a dependency that `after` adds and that no VM has as its name. Existing dependencies are not checked, because
 * they may name a VM that has left.
 */
export function missingDependency({ vms }: SiteState, after: Stored, before?: Stored): string | undefined {
  const known = before === undefined ? [] : dependenciesOf(before)
  const added = dependenciesOf(after).filter((name) => !known.includes(name))
  return added.find((wanted) => !Object.values(vms).some(({ name }) => name === wanted))
}

/**
 * Returns the new specs of the VMs that depend on the renamed `vm`. Fails with BUSY if such a VM is moving from or to
 * this site, because its move has a copy of its spec.
 */
export function renamedInDependents(state: SiteState, vm: SiteVm, to: string): Outcome<[SiteVm, string][]> {
  const depends = (other: Stored): boolean => dependenciesOf(other).includes(vm.name)
  const dependents = Object.values(state.vms).filter((other) => other !== vm && depends(other))
  const [moving] = [
    ...dependents.flatMap(({ name, move }) => (move === undefined ? [] : [{ name, m: move.m }])),
    ...Object.values(state.reservations).filter((each) => each.lapsed !== true && depends(each)),
  ].toSorted((a, b) => (a.m < b.m ? -1 : 1))
  if (moving !== undefined)
    return failed({
      code: 'BUSY',
      vm: vm.name,
      by: { say: 'dependent-moves', name: moving.name, m: moving.m },
    })
  const specs = dependents.map((other): [SiteVm, string] => {
    const dependsOn = [...new Set(dependenciesOf(other).map((name) => (name === vm.name ? to : name)))]
    return [other, JSON.stringify({ ...agreedSpec(other), dependsOn })]
  })
  const bytes = Math.max(0, ...specs.map(([, spec]) => spec.length))
  return bytes > SPEC_BYTES_MAX
    ? failed({ code: 'FRAME_TOO_LARGE', bytes, bytesMax: SPEC_BYTES_MAX })
    : ok(specs)
}
