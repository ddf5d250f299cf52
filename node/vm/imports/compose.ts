/**
 * Translates a Compose file into documents for `apply`. Each service becomes the container PROJECT-SERVICE, or a
 * sidecar of one (compose-stacks.ts). If there are several services, they share one network, on which each is found
 * under its service name.
 */
import { crc32 } from 'node:zlib'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import type { YamlDocument } from '../../base/config/yaml.ts'
import {
  cardsOf,
  environmentOf,
  healthOf,
  limitsOf,
  type Environment,
  programOf,
  type Project,
  variablesOf,
} from './compose-service.ts'
import { Passwords } from './compose-passwords.ts'
import { Value } from './compose-value.ts'
import {
  checkedSpec,
  type Keys,
  type LeftBehind,
  nameFor,
  NO_SUCH_SETTING,
  withoutUndefined,
} from './foreign-vm.ts'
import { mountedBy, withInherited } from './compose-mounts.ts'
import {
  disksOf,
  healthOfAll,
  orderOf,
  type Service,
  sidecarIn,
  type Stack,
  stacksOf,
} from './compose-stacks.ts'
import { Storage, TEXT_BYTES_MAX } from './compose-storage.ts'
import { spellingsOf } from '../service-names.ts'

export type ComposeTerms = Pick<Project, 'files' | 'hostFolders' | 'variables' | 'volumeSize'> & {
  /** The name of the project, which overrides the name in the file. */
  readonly name?: string | undefined
  /** The name of the file's folder. */
  readonly folder: string
  readonly subnet?: string | undefined
}

export type Composed = {
  readonly name: string
  /** Commands to type before `apply`, and after it. */
  readonly before: readonly string[]
  readonly after: readonly string[]
  /** Whether files have to be copied in before the first start, which needs `apply --no-start`. */
  readonly startsLater: boolean
  readonly documents: readonly Keys[]
  readonly leftBehind: readonly LeftBehind[]
  /** The values that the file has taken from the shell or from `.env`. They must not be printed. */
  readonly variables: readonly string[]
}

/** The most active services in one file. A /22 subnet has addresses for that many in a few sites. */
const SERVICES_MAX = 256
const RESOLVE = 'is not followed; this resolves it: docker compose config | godwit import -'
const REASONS: readonly (readonly [key: RegExp, why: string])[] = [
  [/^volumes\..*\.driver/, 'it becomes a new volume on the host, without the files of that share'],
  [
    /\.(privileged|cap_add|security_opt|devices|pid|ipc)$/,
    "a container gets no more rights on its host's kernel",
  ],
  [/\.stop_signal$/, "it is stopped with its image's signal"],
  [/\.stop_grace_period$/, 'it has the time of `vm stop` to shut down'],
  [
    /^services\.[^.]+\.read_only$/,
    'its root can be written, and keeps its changes until it gets another image',
  ],
  [/\.(replicas|scale)$/, 'one is made; a fleet has a `count`'],
]

export function translateCompose(document: YamlDocument, terms: ComposeTerms): Composed {
  const interpolated = new Map<string, string | undefined>()
  const get = (key: string): string | undefined => interpolated.set(key, terms.variables.get(key)).get(key)
  const variables = { ...terms.variables, get }
  const root = new Value({ document, variables })
  if (root.kind === 'map' && root.at('include').kind !== 'absent') root.at('include').fail(RESOLVE)
  if (root.kind !== 'map' || root.at('services').kind !== 'map')
    root.fail('has no `services`, so it is no Compose file; godwit vm import takes VMs')
  root.at('version')
  const left: LeftBehind[] = []
  const leave = ({ key }: { key: string }, why: string): undefined => void left.push({ key, why })
  const written = root.at('name').text()
  const name = nameFor(terms.name ?? written ?? terms.folder) || root.fail('its project needs a name: --name')
  const services = activeServices(root.at('services'), terms, leave)
  if (new Set(services.map(([key]) => nameFor(`${name}-${key}`))).size < services.length)
    root.at('services').fail('two of them would get the same name')
  const network = services.length > 1 ? name : undefined
  const project: Project = { ...terms, variables, name, network, root, leave, after: [] }
  const environments = new Map(services.map(([key, service]) => [key, variablesOf(project, service)]))
  const storage = storageOf(project, services, environments)
  const stacks = stacksOf(project, services, [...storage.volumes.values()])
  const whole: Whole = { project, storage, environments, interpolated, images: new Map() }
  const order = orderOf(project, stacks)
  const specs = stacks.map((stack) => specOf(whole, stack, [...(order.get(stack) ?? [])]))
  if (root.at('networks').kind !== 'absent')
    leave(root.at('networks'), 'all services share one network; godwit network rule keeps them apart')
  for (const key of ['volumes', 'configs', 'secrets']) root.at(key)
  for (const key of root.unread())
    leave({ key }, REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? NO_SUCH_SETTING)
  for (const variable of terms.variables.unset)
    leave({ key: `\${${variable}}` }, 'it is not set, and counts as empty')
  const folders = [...storage.hostFolders].map(([folder, path]) => `${folder}: ${JSON.stringify(path)}`)
  const copies = copiesOf(whole, stacks)
  const start = shellLine('godwit', 'vm', 'start', ...stacks.map((stack) => vmOf(project, stack)))
  return {
    name,
    before: [
      ...whole.images.values().map(({ command }) => command),
      ...(folders.length > 0
        ? [`# in the configuration of its host: folders: { ${folders.join(', ')} }`]
        : []),
    ],
    after: [...copies, ...(copies.length > 0 ? [start] : []), ...project.after],
    startsLater: copies.length > 0,
    documents: [...(network ? [{ network, subnet: terms.subnet ?? subnetFor(name) }] : []), ...specs],
    leftBehind: left,
    variables: [...interpolated.values()].flatMap((value) => value ?? []),
  }
}

/** The state that all services of a Compose file share. The keys of `images` are the commands that import the images. */
type Whole = {
  readonly project: Project
  readonly storage: Storage
  readonly environments: ReadonlyMap<string, Environment>
  readonly interpolated: ReadonlyMap<string, string | undefined>
  readonly images: Map<string, { name: string; command: string }>
}

const vmOf = ({ name }: Project, [[key]]: Stack): string => nameFor(`${name}-${key}`)

function storageOf(
  project: Project,
  services: readonly Service[],
  environments: Whole['environments'],
): Storage {
  const asVariables = new Set(environments.values().flatMap(({ secrets }) => secrets.map(({ item }) => item)))
  const own = new Map(services.map(([key, service]) => [key, mountedBy(project, key, service, asVariables)]))
  return new Storage(
    project,
    services.flatMap(([key, service]) => withInherited(project, key, service, own)),
  )
}

function specOf(whole: Whole, stack: Stack, needs: readonly Stack[]): Keys {
  const { project, storage } = whole
  const vm = vmOf(project, stack)
  const room = { bytes: TEXT_BYTES_MAX }
  const members = stack.map((service) => ({
    sidecar: sidecarIn(stack, service[0]),
    ...memberOf(whole, service, room),
  }))
  const [first, ...sidecars] = members
  const aliases = stack.flatMap((service) => aliasesOf(project, service))
  const userData = members.flatMap(({ sidecar, userData }) =>
    userData.map((line) => `${sidecar ? `${sidecar}/` : ''}${line}\n`),
  )
  const spec = withoutUndefined({
    name: vm,
    runtime: 'container',
    cpus: Math.max(...members.map(({ cpus }) => cpus)),
    memoryMiB: members.reduce((sum, { memoryMiB }) => sum + memoryMiB, 0),
    container: Object.keys(first?.keys ?? {}).length > 0 ? first?.keys : undefined,
    sidecars:
      sidecars.length > 0
        ? Object.fromEntries(sidecars.map(({ keys, sidecar }) => [sidecar, keys]))
        : undefined,
    // Sidecars come last, so that adding a sidecar moves no volume to another slot.
    disks: [
      { image: first?.image },
      ...disksOf(project, stack, [...storage.volumes.values()]),
      ...sidecars.map(({ image, sidecar }) => ({ image, sidecar })),
    ],
    nics: cardsOf(
      project,
      vm,
      stack.map(([, service]) => service),
    ),
    services: project.network && [...new Set(aliases)],
    dependsOn: needs.length > 0 ? needs.map((other) => vmOf(project, other)) : undefined,
    health: healthOfAll(
      project,
      stack,
      members.map(({ health }) => health),
    ),
    cloudInit: userData.length > 0 ? { userData: userData.join('') } : undefined,
  })
  stack[0][1].within(() => checkedSpec(spec))
  const secrets = members.flatMap((member) => member.secrets.map(({ name, source }) => [name, source]))
  return secrets.length > 0 ? { ...spec, secrets: Object.fromEntries(secrets) } : spec
}

type Member = ReturnType<typeof limitsOf> &
  Pick<Environment, 'secrets'> & { image: string; keys: Keys; health: Keys | undefined; userData: string[] }

function memberOf(whole: Whole, [key, service]: Service, room: { bytes: number }): Member {
  const { environments, images, interpolated, project, storage } = whole
  const source = sourceOf(project, key, service)
  const name = nameFor(`${project.name}-${key}`)
  const image = images.get(source('')) ?? { name, command: source(name) }
  images.set(source(''), image)
  const own = environments.get(key) as Environment
  const others = [...environments.values()].flatMap(({ all }) => [...all])
  const harmless = [...environments.keys(), ...source('').split(/\W+/)]
  const passwords = new Passwords(() => [...own.all, ...others, ...interpolated], own.all, harmless)
  const program = programOf(service, passwords)
  const health = healthOf(project, key, service.at('healthcheck'), passwords)
  const { env, userData } = environmentOf(project, service, own, passwords)
  const mounts = storage.mountsOf(key, room, (text) => passwords.has(text))
  const keys = withoutUndefined({ ...program, env, mounts: mounts.length > 0 ? mounts : undefined })
  const limits = limitsOf(project, service)
  if (service.at('restart').text() !== undefined)
    project.leave(
      service.at('restart'),
      'it is started again after a failure and a boot, but not after exit status 0',
    )
  return { ...limits, image: image.name, keys, health, userData, secrets: own.secrets }
}

/**
 * Returns the `vm cp` commands that fill the mounts. Folders are copied with their owners. A single file is given to
 * the container's user, so that the container can read it.
 */
function copiesOf({ project, storage }: Whole, stacks: readonly Stack[]): string[] {
  return storage.copies.map(({ from, isFolder, mount: { key, target } }) => {
    const stack = stacks.find((each) => each.some(([name]) => name === key)) as Stack
    const sidecar = sidecarIn(stack, key)
    const flags = [...(isFolder ? ['--archive'] : []), ...(sidecar ? ['--sidecar', sidecar] : [])]
    return shellLine(
      'godwit',
      'vm',
      'cp',
      ...flags,
      isFolder ? `${from}/.` : from,
      `${vmOf(project, stack)}:${target}`,
    )
  })
}

/**
 * Derives a subnet from the project's name, so it is the same at each import and seldom collides with another
 * project's.
 */
const subnetFor = (name: string): string =>
  `10.${128 + ((crc32(name) >>> 6) % 64)}.${4 * (crc32(name) % 64)}.0/22`

function activeServices(all: Value, { variables }: ComposeTerms, leave: Project['leave']): Service[] {
  const active = (variables.get('COMPOSE_PROFILES') ?? '').split(',')
  const services = all.entries().filter(([, service]) => {
    if (service.at('extends').kind !== 'absent') service.at('extends').fail(RESOLVE)
    const profiles = service.at('profiles').texts()
    if (profiles.length === 0 || [...profiles, '*'].some((profile) => active.includes(profile))) return true
    service.entries()
    return leave(service, `the whole service, unless COMPOSE_PROFILES has ${profiles.join(' or ')}`)
  })
  return services.length > 0 && services.length <= SERVICES_MAX
    ? services
    : all.fail(`must have 1 to ${SERVICES_MAX} active services`)
}

/** Returns a function that builds the command to import a service's image under a given name. */
function sourceOf({ name }: Project, key: string, service: Value): (image: string) => string {
  const reference = service.at('image').text()
  const platform = service.at('platform').text()
  const command = (image: string, from: string): string =>
    shellLine('godwit', 'image', 'import', image, from, ...(platform ? ['--arch', platform] : []))
  if (service.at('build').kind === 'absent')
    return (image) => command(image, `docker://${reference || service.fail('has neither image nor build')}`)
  return (image) =>
    `docker compose -p ${name} build ${shellLine(key)} && docker save ${shellLine(reference ?? `${name}-${key}`)} | ${command(image, '-')}`
}

/**
 * Returns the names of a service on its network. Those names also resolve with `_` in place of `-`, so that difference
 * is not reported.
 */
function aliasesOf({ leave }: Project, [key, service]: Service): string[] {
  const networks = service.at('networks')
  const aliases =
    networks.kind === 'map' ? networks.entries().flatMap(([, each]) => each.at('aliases').texts()) : []
  const all = [key, ...service.at('container_name').texts(), ...aliases]
  for (const name of all)
    if (!spellingsOf(nameFor(name)).includes(name.toLowerCase()))
      leave(service, `the name ${name}: others find it as ${nameFor(name)}`)
  return all.map(nameFor)
}
