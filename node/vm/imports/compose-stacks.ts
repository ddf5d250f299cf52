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
  { mention }: Project,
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
  const jobs = jobsAmong(services)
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
      mention(
        service,
        `its own address: it is a sidecar of ${first?.[0]}, with which it shares files or ports`,
      )
    return [first as Service, ...others]
  })
}

/** Returns the services for whose end another service waits. */
export const jobsAmong = (services: readonly Service[]): string[] =>
  services.flatMap(([, service]) =>
    dependenciesOf(service).flatMap(({ key, until }) => (until === 'done' ? key : [])),
  )

/** Returns the service whose network address this service shares through `network_mode: service:NAME`. */
const addressOf = (service: Value): [string] | undefined =>
  /^service:(.+)/.exec(service.at('network_mode').text() ?? '')?.slice(1) as [string] | undefined

/** Returns the sidecar name of a service, or undefined for the main container. */
export const sidecarIn = ([[first]]: Stack, key: string): string | undefined =>
  key === first ? undefined : nameFor(nameFor(key).slice(0, 32))

export function disksOf({ volumeSize }: Project, stack: Stack, volumes: readonly Volume[]): Keys[] {
  return volumes
    .filter(({ mounts }) => stack.some(([key]) => key === mounts[0]?.key))
    .map(({ isSeeded, mounts, name, size = volumeSize }) => {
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
        size,
        readOnly: own?.isReadOnly || undefined,
        seed: isSeeded ? undefined : false,
        shares: shares.length > 0 ? shares : undefined,
      }
    })
}

/** Merges the health checks of a VM's services. A VM has one `health`, so the first check sets the timing for all. */
export function healthOfAll(
  { leave, mention }: Project,
  stack: Stack,
  all: readonly (Keys | undefined)[],
): Keys | undefined {
  const checks = stack.flatMap(([key, service], at) => {
    const sidecar = sidecarIn(stack, key)
    const [check] = (all[at]?.['checks'] ?? []) as string[]
    if (check === undefined) return []
    const timesOf = (each: Keys | undefined): string => JSON.stringify({ ...each, checks: undefined })
    if (timesOf(all[at]) !== timesOf(all.find(Boolean)))
      mention(service.at('healthcheck'), 'it gets the times and retries of the first check of its VM')
    if (all.slice(0, at).filter(Boolean).length < CHECKS_MAX)
      return sidecar ? `in:${sidecar} ${check}` : check
    return leave(service.at('healthcheck'), `a VM has at most ${CHECKS_MAX} checks`) ?? []
  })
  return checks.length > 0 ? { ...all.find(Boolean), checks } : undefined
}

type State = 'done' | 'healthy' | 'started'
const STATES: Readonly<Record<string, State>> = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'done',
}

/** Returns what a service waits for. A service that has another's address or a link to it waits for that one too. */
function dependenciesOf(service: Value): { key: string; until: State; isOptional: boolean }[] {
  const all = service.at('depends_on')
  const entries = all.kind === 'map' ? all.entries() : all.texts().map((key) => [key, undefined] as const)
  const written = entries.map(([key, terms]) => {
    const condition = terms?.at('condition')
    const until =
      STATES[condition?.text() ?? 'service_started'] ??
      (condition ?? all).fail(`write ${Object.keys(STATES).join(', ')}`)
    return { key, until, isOptional: terms?.at('required').text() === 'false' }
  })
  const linked = service
    .at('links')
    .texts()
    .map((link) => link.replace(/:.*/, ''))
  const implied = [...(addressOf(service) ?? []), ...linked].filter(
    (key) => !written.some((each) => each.key === key),
  )
  return [...written, ...implied.map((key) => ({ key, until: 'started' as const, isOptional: false }))]
}

/** The order of a Compose file's services. */
export type Order = {
  /** Maps each VM to the VMs that start before it. */
  readonly needs: ReadonlyMap<Stack, Set<Stack>>
  /** Maps a VM to its `readyWhen`, if other VMs wait for more than its start. */
  readonly readyWhen: Map<Stack, State>
  /** Maps each service to its `after`, which lists the containers of the same VM that it waits for. */
  readonly after: Map<string, Keys[]>
}

/** Joining services into VMs can create a dependency cycle, which is then cut. */
export function orderOf({ leave }: Project, stacks: readonly Stack[]): Order {
  const order: Order = {
    needs: new Map(stacks.map((stack) => [stack, new Set()])),
    readyWhen: new Map(),
    after: new Map(),
  }
  const reaches = (from: Stack, to: Stack): boolean => {
    const seen = new Set([from])
    for (const stack of seen) for (const next of order.needs.get(stack) ?? []) seen.add(next)
    return seen.has(to)
  }
  for (const stack of stacks)
    for (const [own, service] of stack)
      for (const { isOptional, key, until } of dependenciesOf(service)) {
        const other = stacks.find((each) => each.some(([name]) => name === key))
        const item = service.at('depends_on')
        if (other === undefined) {
          if (!isOptional) item.fail(`there is no active service ${key}`)
        } else if (other === stack)
          order.after.set(own, [...(order.after.get(own) ?? []), { sidecar: sidecarIn(stack, key), until }])
        else if (reaches(other, stack))
          leave(item, `it does not wait for ${key}, and starts again if it fails`)
        else {
          order.needs.get(stack)?.add(other)
          if (until === 'done' && other[0][0] !== key) leave(item, `it does not wait for ${key} to end`)
          else if (until !== 'started' && order.readyWhen.get(other) !== 'done')
            order.readyWhen.set(other, until)
        }
      }
  return order
}
