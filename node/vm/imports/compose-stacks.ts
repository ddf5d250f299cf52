/**
 * Compose services that share a volume or an address become one VM: a main container and its sidecars
 * (container-members.ts).
 */
import { CHECKS_MAX } from '../../../protocols/limits.ts'
import type { Project } from './compose-service.ts'
import type { Volume } from './compose-storage.ts'
import type { Value } from './compose-value.ts'
import { type Keys, nameFor } from './foreign-vm.ts'

export type Service = readonly [key: string, value: Value]
/** The services of one VM. The first is the main container, and the others are sidecars. */
export type Stack = readonly [Service, ...Service[]]

export function stacksOf(
  { leave }: Project,
  services: readonly Service[],
  volumes: readonly Volume[],
): Stack[] {
  const ties = [
    ...volumes.map(({ mounts }) => mounts.map(({ key }) => key)),
    ...services.map(([key, service]) => [key, ...(addressOf(service) ?? [])]),
  ]
  let groups = services.map((service) => [service])
  for (const keys of ties) {
    const tied = groups.filter((group) => group.some(([key]) => keys.includes(key)))
    groups = groups.flatMap((group) =>
      group === tied[0] ? [tied.flat()] : tied.includes(group) ? [] : [group],
    )
  }
  const jobs = services.flatMap(([, service]) =>
    dependenciesOf(service).flatMap(({ condition, key }) => (condition?.text() === AFTER_ITS_END ? key : [])),
  )
  // In the choice of the main container a one-shot job ranks last, because the VM shuts down when its main container
  // exits successfully. The first writer of a volume ranks first, so that it keeps a volume that an earlier version has
  // given it.
  const rank = ([key]: Service): number =>
    2 * Number(jobs.includes(key)) + Number(!volumes.some(({ mounts }) => mounts[0]?.key === key))
  return groups.map((group) => {
    const [first, ...others] = services
      .filter((each) => group.includes(each))
      .toSorted((a, b) => rank(a) - rank(b))
    for (const [, service] of others)
      leave(service, `its own address: it is a sidecar of ${first?.[0]}, with which it shares files or ports`)
    return [first as Service, ...others]
  })
}

/** Returns the service whose network address this service shares through `network_mode: service:NAME`. */
const addressOf = (service: Value): [string] | undefined =>
  /^service:(.+)/.exec(service.at('network_mode').text() ?? '')?.slice(1) as [string] | undefined

/** Returns the sidecar name of a service, or undefined for the main container. */
export const sidecarIn = ([[first]]: Stack, key: string): string | undefined =>
  key === first ? undefined : nameFor(nameFor(key).slice(0, 32))

export function disksOf({ volumeSize }: Project, stack: Stack, volumes: readonly Volume[]): Keys[] {
  return volumes
    .filter(({ mounts }) => stack.some(([key]) => key === mounts[0]?.key))
    .map(({ isSeeded, mounts, name }) => {
      const own = mounts.find(({ key, subpath }) => key === stack[0][0] && subpath === undefined)
      const shares = mounts
        .filter((mount) => mount !== own)
        .map(({ isReadOnly, key, subpath, target }) => ({
          sidecar: sidecarIn(stack, key),
          path: target,
          subpath,
          readOnly: isReadOnly || undefined,
        }))
      return {
        volume: name,
        mount: own?.target,
        size: volumeSize,
        readOnly: own?.isReadOnly || undefined,
        seed: isSeeded ? undefined : false,
        shares: shares.length > 0 ? shares : undefined,
      }
    })
}

/** Merges the health checks of a VM's services. A VM has one `health`, so the first check sets the timing for all. */
export function healthOfAll(
  { leave }: Project,
  stack: Stack,
  all: readonly (Keys | undefined)[],
): Keys | undefined {
  const checks = stack.flatMap(([key, service], at) => {
    const sidecar = sidecarIn(stack, key)
    const [check] = (all[at]?.['checks'] ?? []) as string[]
    if (check === undefined) return []
    const timesOf = (each: Keys | undefined): string => JSON.stringify({ ...each, checks: undefined })
    if (timesOf(all[at]) !== timesOf(all.find(Boolean)))
      leave(service.at('healthcheck'), 'it gets the times and retries of the first check of its VM')
    if (all.slice(0, at).filter(Boolean).length < CHECKS_MAX)
      return sidecar ? `in:${sidecar} ${check}` : check
    return leave(service.at('healthcheck'), `a VM has at most ${CHECKS_MAX} checks`) ?? []
  })
  return checks.length > 0 ? { ...all.find(Boolean), checks } : undefined
}

const AFTER_ITS_END = 'service_completed_successfully'

function dependenciesOf(
  service: Value,
): { key: string; condition: Value | undefined; isOptional: boolean }[] {
  const all = service.at('depends_on')
  const entries = all.kind === 'map' ? all.entries() : all.texts().map((key) => [key, undefined] as const)
  return entries.map(([key, terms]) => ({
    key,
    condition: terms?.at('condition'),
    isOptional: terms?.at('required').text() === 'false',
  }))
}

/**
 * Returns for each stack (the Compose services of one VM) the stacks that start before it. Joining services into stacks
 * can create a dependency cycle, which is then cut.
 */
export function orderOf({ leave }: Project, stacks: readonly Stack[]): Map<Stack, Set<Stack>> {
  const needs = new Map(stacks.map((stack) => [stack, new Set<Stack>()]))
  const reaches = (from: Stack, to: Stack): boolean => {
    const seen = new Set([from])
    for (const stack of seen) for (const next of needs.get(stack) ?? []) seen.add(next)
    return seen.has(to)
  }
  for (const stack of stacks)
    for (const [, service] of stack)
      for (const { condition, isOptional, key } of dependenciesOf(service)) {
        const other = stacks.find((each) => each.some(([name]) => name === key))
        const item = condition?.kind === 'text' ? condition : service.at('depends_on')
        if (other === undefined) {
          if (!isOptional) service.at('depends_on').fail(`there is no active service ${key}`)
        } else if (condition?.text() === AFTER_ITS_END) leave(item, `it does not wait for ${key} to end`)
        else if (reaches(other, stack))
          leave(item, `it does not wait for ${key}, and starts again if it fails`)
        else {
          needs.get(stack)?.add(other)
          if (condition?.text() === 'service_healthy')
            leave(item, `it waits until ${key} runs, whose name answers once it is healthy`)
        }
      }
  return needs
}
