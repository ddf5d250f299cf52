/** Translates the keys of a Compose service that say how its process runs, and which rights and devices it has. */
import { NAME_SERVERS_MAX } from '../../../protocols/limits.ts'
import { isShared, parseDevice } from '../../base/config/device-address.ts'
import { GRANTABLE, RESOURCE_LIMITS } from '../containers/container-rights.ts'
import type { Project } from './compose-service.ts'
import { secondsIn } from './compose-text.ts'
import type { Value } from './compose-value.ts'
import { bytesIn, type Keys, mibOf, nameFor } from './foreign-vm.ts'
import { ipAddress } from '../spec/spec-container.ts'

/** Docker kills a container this long after its stop signal. */
const STOP_SECONDS = 10
const STOP_SECONDS_MAX = 3_600

const listed = <T>(items: readonly T[]): T[] | undefined =>
  items.length > 0 ? [...new Set(items)] : undefined
const mapped = <T>(pairs: readonly (readonly [string, T])[]): Record<string, T> | undefined =>
  pairs.length > 0 ? Object.fromEntries(pairs) : undefined

/**
 * Returns keys of `container` for a service.
 * @param isJob Whether another service waits for its end.
 */
export function settingsOf(project: Project, service: Value, isJob: boolean): Keys {
  const { leave, stack } = project
  const isOn = (key: string): true | undefined => service.at(key).isOn() || undefined
  const grace = service.at('stop_grace_period')
  const stopSeconds = grace.as(secondsIn) ?? (stack && STOP_SECONDS)
  if ((stopSeconds ?? 0) > STOP_SECONDS_MAX) leave(grace, 'it is cut to 1h')
  readHarmless(project, service)
  return {
    init: isOn('init'),
    tty: isOn('tty'),
    readOnly: isOn('read_only'),
    restart: restartOf(project, service, isJob),
    stopSignal: service.at('stop_signal').text() || undefined,
    stopSeconds: stopSeconds && Math.min(stopSeconds, STOP_SECONDS_MAX),
    groups: listed(service.at('group_add').texts()),
    shmMiB: service.at('shm_size').as((text) => mibOf(bytesIn('it', text))) || undefined,
    ulimits: ulimitsOf(project, service.at('ulimits')),
    ...rightsOf(project, service),
    ...namesOf(project, service),
  }
}

/** Reads the keys that change nothing for the process, so that they are not reported as left behind. */
function readHarmless({ leave, mention }: Project, service: Value): void {
  for (const key of ['annotations', 'attach', 'develop', 'stdin_open']) service.at(key)
  if (service.at('labels').kind !== 'absent')
    mention(
      service.at('labels'),
      'no program reads them, so a proxy needs its routes in its own configuration',
    )
  if (service.at('pull_policy').text() === 'always')
    mention(service.at('pull_policy'), 'apply pulls with --pull')
  const driver = service.at('logging.driver')
  service.at('logging.options')
  if (!['json-file', 'local', undefined].includes(driver.text()))
    leave(driver, 'its output goes to godwit vm logs')
  for (const value of [service.at('deploy.replicas'), service.at('scale')])
    if ((value.text() ?? '1') !== '1') leave(value, 'one is made; a fleet has a `count`')
  service.at('deploy.mode')
  if (service.at('privileged').isOn()) leave(service.at('privileged'), NO_MORE_RIGHTS)
}

export const NO_MORE_RIGHTS = "a container gets no more rights on its host's kernel"

function restartOf({ leave }: Project, service: Value, isJob: boolean): string | undefined {
  const value = [service.at('restart'), service.at('deploy.restart_policy.condition')].find(
    ({ kind }) => kind !== 'absent',
  )
  const [policy = isJob ? 'no' : 'on-failure', count] = value?.text()?.toLowerCase().split(':') ?? []
  if (value && count !== undefined) leave(value, 'it starts again after every failure, with growing pauses')
  if (['no', 'none', 'false'].includes(policy)) return 'no'
  if (['always', 'any', 'unless-stopped'].includes(policy)) return isJob ? undefined : 'always'
  return policy === 'on-failure' ? undefined : value?.fail('write no, always, on-failure or unless-stopped')
}

function ulimitsOf({ leave }: Project, all: Value): Keys | undefined {
  const limits = all.entries().flatMap(([name, value]) => {
    const pair = value.kind === 'map' ? [value.at('soft'), value.at('hard')] : [value, value]
    const numbers = pair.map((each) =>
      /^-?\d+$/.test(each.text() ?? '') ? Number(each.text()) : each.fail('write a number'),
    )
    if (RESOURCE_LIMITS.some((each) => each === name)) return [[name, numbers] as const]
    return leave(value, `only ${RESOURCE_LIMITS.join(', ')} can be set`) ?? []
  })
  return mapped(limits)
}

function rightsOf({ leave }: Project, service: Value): Keys {
  const nameOf = (item: Value): string => (item.text() ?? '').toUpperCase().replace(/^CAP_/, '')
  const added = service
    .at('cap_add')
    .items()
    .flatMap((item) =>
      GRANTABLE.includes(nameOf(item))
        ? nameOf(item)
        : (leave(item, `${nameOf(item)}: ${NO_MORE_RIGHTS}`) ?? []),
    )
  const options = service.at('security_opt').items()
  // A container has no profile of AppArmor and no label of SELinux that it could turn off.
  for (const item of options)
    if (!/^(no-new-privileges|apparmor[:=]unconfined|label[:=]disable)/.test(item.text() ?? ''))
      leave(item, NO_MORE_RIGHTS)
  const sysctls = service
    .at('sysctls')
    .pairs()
    .flatMap(({ item, name, text = '' }) =>
      name.startsWith('net.')
        ? [[name, text] as const]
        : (leave(item, 'only the settings under net. belong to a container') ?? []),
    )
  return {
    addCapabilities: listed(added),
    dropCapabilities: listed(service.at('cap_drop').items().map(nameOf)),
    noNewPrivileges:
      options.some((item) => /^no-new-privileges([:=]true)?$/.test(item.text() ?? '')) || undefined,
    sysctls: mapped(sysctls),
  }
}

function namesOf({ leave }: Project, service: Value): Keys {
  const hosts = service
    .at('extra_hosts')
    .pairs()
    .map(({ item, name, text }) => {
      const [host = '', written = ''] = text === undefined ? name.split(/:(.*)/) : [name, text]
      const address = written === 'host-gateway' ? 'host' : written.replace(/^\[(.*)\]$/, '$1')
      return address === 'host' || ipAddress.safeParse(address).success
        ? ([host, address] as const)
        : item.fail('write NAME:ADDRESS')
    })
  const servers = service.at('dns').texts().filter(Boolean)
  if (servers.length > NAME_SERVERS_MAX)
    leave(service.at('dns'), `only the first ${NAME_SERVERS_MAX} are asked`)
  return {
    hostname: service.at('hostname').text() || undefined,
    hosts: mapped(hosts),
    nameServers: listed(servers.slice(0, NAME_SERVERS_MAX)),
    searchDomains: listed(
      service
        .at('dns_search')
        .texts()
        .filter((domain) => !['', '.'].includes(domain)),
    ),
  }
}

/** A device of the host in a Compose file, under `devices` or `volumes`. */
export type WrittenDevice = { readonly item: Value; readonly source: string; readonly target: string }

export const devicesIn = (service: Value): WrittenDevice[] =>
  service
    .at('devices')
    .items()
    .map((item) => {
      // The stable path of a stick may have colons itself.
      const [source = '', target = source] =
        item.kind === 'map'
          ? [item.at('source').text(), item.at('target').text(), item.at('permissions').text()]
          : (item.text() ?? '').replace(/:[rwm]{1,3}$/, '').split(/:(?=\/)/)
      return { item, source, target }
    })

/** Returns the item of `container.devices` for a device. One that no host offers yet is added to `lacking`. */
export function deviceOf(
  { lacking, leave, stack }: Project,
  { item, source, target }: WrittenDevice,
): string[] {
  const isGpu = /^\/dev\/dri\/?$/.test(source)
  const isStick = /^\/dev\/tty(ACM|USB)\d+$/.test(source)
  const kind = isGpu ? 'render' : isStick ? 'serial' : parseDevice(source)?.bus
  // The render node has all that a program needs of a GPU, apart from its screens.
  if (/^\/dev\/dri\/card\d+$/.test(source)) return leave(item, 'a container gets render nodes only') ?? []
  if (!isShared(kind)) return leave(item, 'containers get only render nodes, TUN and serial sticks') ?? []
  const offer = stack?.offers.find((each) =>
    isGpu ? each.kind === kind : [each.path, each.node].includes(source),
  )
  const name =
    offer?.name ?? { render: 'gpu', tun: 'tun' }[kind as string] ?? nameFor(source.split('/').at(-1) ?? '')
  const path = isGpu ? '/dev/dri/renderD128' : isStick ? '/dev/serial/by-id/…' : source
  if (offer === undefined) lacking.push({ key: 'devices', name, path, item })
  return [isGpu ? name : `${name}:${target}`]
}
