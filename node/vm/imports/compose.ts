/**
 * Translates a Compose file into specs, for `godwit import` or for a stack that `apply` runs. Each service becomes the
 * container PROJECT-SERVICE, or a sidecar of one (compose-stacks.ts). On its networks it is found under its service name.
 */
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import type { YamlDocument } from '../../base/config/yaml.ts'
import {
  environmentOf,
  healthOf,
  limitsOf,
  type Environment,
  programOf,
  type Project,
  publicVariables,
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
  jobsAmong,
  type Order,
  orderOf,
  type Service,
  sidecarIn,
  type Stack,
  stacksOf,
} from './compose-stacks.ts'
import { type Copy, Storage, TEXT_BYTES_MAX } from './compose-storage.ts'
import { spellingsOf } from '../service-names.ts'
import { type Network, Networks, subnetFor } from './compose-networks.ts'
import { type PrivateValue, PrivateValues } from './compose-private.ts'
import { deviceOf, devicesIn, NO_MORE_RIGHTS, settingsOf } from './compose-settings.ts'

export type ComposeTerms = Pick<Project, 'files' | 'hostFolders' | 'stack' | 'variables' | 'volumeSize'> & {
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
  [/\.(pid|ipc|userns_mode|cgroup|runtime)$/, NO_MORE_RIGHTS],
]

/** The VM that one or more services of a Compose file become. */
export type ComposedVm = {
  /** The keys of its services, with that of the main container first. */
  readonly services: readonly string[]
  readonly spec: Keys
  /** The values that go into the VM's user data. Only the VMs of a stack have any. */
  readonly hidden: readonly PrivateValue[]
  /** The local files and folders that are copied into it before its first start. */
  readonly fills: readonly Fill[]
}
export type Fill = Pick<Copy, 'from' | 'isFolder' | 'volume'> & {
  readonly sidecar: string | undefined
  readonly path: string
}

/** An image, with the arguments of `image import` for it or the command that builds it. */
export type ComposedImage = {
  name: string
  reference: string
  platform: string | undefined
  build: string | undefined
  command: string
}

export type Translation = {
  readonly name: string
  readonly vms: readonly ComposedVm[]
  readonly images: readonly ComposedImage[]
  readonly networks: readonly Network[]
  readonly lacking: Project['lacking']
  /** `isLost` is set for a key without which a service behaves differently. */
  readonly remarks: readonly (LeftBehind & { readonly isLost: boolean })[]
  readonly hostFolders: ReadonlyMap<string, string>
  readonly after: readonly string[]
  readonly variables: readonly string[]
}

/** Returns the root of a Compose file, and the name of its project. */
export function openCompose(
  document: YamlDocument,
  terms: Pick<ComposeTerms, 'folder' | 'name' | 'variables'>,
) {
  const root = new Value({ document, variables: terms.variables })
  if (root.kind === 'map' && root.at('include').kind !== 'absent') root.at('include').fail(RESOLVE)
  if (root.kind !== 'map' || root.at('services').kind !== 'map')
    root.fail('has no `services`, so it is no Compose file; godwit vm import takes VMs')
  root.at('version')
  const written = root.at('name').text()
  const name =
    nameFor(terms.name ?? written ?? terms.folder) || root.fail('its project needs a name: write `name`')
  return { root, name }
}

export function translate(document: YamlDocument, terms: ComposeTerms): Translation {
  const interpolated = new Map<string, string | undefined>()
  const get = (key: string): string | undefined => interpolated.set(key, terms.variables.get(key)).get(key)
  const variables = { ...terms.variables, get }
  const { name, root } = openCompose(document, { ...terms, variables })
  const remarks = new Map<string, Translation['remarks'][number]>()
  const remark =
    (isLost: boolean) =>
    ({ key }: { key: string }, why: string): undefined =>
      void remarks.set(key + why, { key, why, isLost })
  const project: Project = {
    ...terms,
    variables,
    name,
    root,
    leave: remark(true),
    mention: remark(false),
    after: [],
    lacking: [],
  }
  const services = activeServices(root.at('services'), terms, project.mention)
  if (new Set(services.map(([key]) => nameFor(`${name}-${key}`))).size < services.length)
    root.at('services').fail('two of them would get the same name')
  const environments = new Map(services.map(([key, service]) => [key, variablesOf(project, service)]))
  const storage = storageOf(project, services, environments)
  const stacks = stacksOf(project, services, [...storage.volumes.values()])
  const networks = new Networks(project, services.length === 1)
  const order = orderOf(project, stacks)
  const whole: Whole = {
    project,
    services,
    storage,
    networks,
    order,
    environments,
    interpolated,
    images: new Map(),
  }
  const vms = stacks.map((stack) => vmOf(whole, stack))
  const isMerged = root
    .at('networks')
    .entries()
    .some(([, network]) => network.at('external').kind === 'absent')
  if (isMerged && terms.stack === undefined)
    project.leave(
      root.at('networks'),
      "the file's own networks become one; godwit network rule keeps services apart",
    )
  for (const key of ['volumes', 'configs', 'secrets']) root.at(key).entries()
  for (const key of root.unread())
    project.leave({ key }, REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? NO_SUCH_SETTING)
  for (const variable of terms.variables.unset)
    project.mention({ key: `\${${variable}}` }, 'it is not set, and counts as empty')
  return {
    name,
    vms,
    images: [...whole.images.values()],
    networks: [...networks.used.values()],
    lacking: project.lacking,
    remarks: [...remarks.values()],
    hostFolders: storage.hostFolders,
    after: project.after,
    variables: [...interpolated.values()].flatMap((value) => value ?? []),
  }
}

/** Translates a Compose file into documents for `apply`, with the commands to type around it. */
export function translateCompose(document: YamlDocument, terms: ComposeTerms): Composed {
  const { after, hostFolders, images, lacking, name, networks, remarks, variables, vms } = translate(
    document,
    terms,
  )
  const offered = [
    ['folders', [...hostFolders]],
    ['devices', lacking.map((each) => [each.name, each.path] as const)],
  ] as const
  const copies = vms.flatMap(({ fills, spec }) =>
    fills.map((fill) => copyCommand(String(spec['name']), fill)),
  )
  const start = shellLine('godwit', 'vm', 'start', ...vms.map(({ spec }) => String(spec['name'])))
  const external = networks.filter(({ isExternal }) => isExternal)
  return {
    name,
    before: [
      ...images.map(({ command }) => command),
      ...offered.flatMap(([key, all]) =>
        all.length === 0 ? [] : `# in the configuration of its host: ${configLine(key, all)}`,
      ),
      ...external.map(
        (each) =>
          `godwit network create ${each.name} --subnet ${each.subnet ?? subnetFor(each.name)} # unless it exists`,
      ),
      '# for a new tag: godwit image import --replace, then godwit vm set NAME --image IMAGE; or godwit apply -f with the Compose file',
    ],
    after: [...copies, ...(copies.length > 0 ? [start] : []), ...after],
    startsLater: copies.length > 0,
    documents: [
      ...(networks.length > external.length
        ? [{ network: name, subnet: terms.subnet ?? subnetFor(name) }]
        : []),
      ...vms.map(({ spec }) => spec),
    ],
    leftBehind: remarks.map(({ key, why }) => ({ key, why })),
    variables,
  }
}

/** Returns a line of a host's configuration that offers folders or devices. */
export const configLine = (key: string, paths: readonly (readonly [name: string, path: string])[]): string =>
  `${key}: { ${[...new Map(paths)].map(([name, path]) => `${name}: ${JSON.stringify(path)}`).join(', ')} }`

/**
 * Returns the `vm cp` command that fills a mount. A folder is copied with its owners. A single file is given to the
 * container's user, so that the container can read it.
 */
export function copyCommand(vm: string, { from, isFolder, path, sidecar }: Fill): string {
  const flags = [...(isFolder ? ['--archive'] : []), ...(sidecar ? ['--sidecar', sidecar] : [])]
  return shellLine('godwit', 'vm', 'cp', ...flags, isFolder ? `${from}/.` : from, `${vm}:${path}`)
}

/** The state that all services of a Compose file share. The keys of `images` are the commands that import the images. */
type Whole = {
  readonly project: Project
  readonly services: readonly Service[]
  readonly storage: Storage
  readonly networks: Networks
  readonly order: Order
  readonly environments: ReadonlyMap<string, Environment>
  readonly interpolated: ReadonlyMap<string, string | undefined>
  readonly images: Map<string, ComposedImage>
}

const nameOf = ({ name }: Project, [[key]]: Stack): string => nameFor(`${name}-${key}`)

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

function vmOf(whole: Whole, stack: Stack): ComposedVm {
  const { networks, order, project, storage } = whole
  const name = nameOf(project, stack)
  const room = { bytes: TEXT_BYTES_MAX }
  const members = stack.map((service) => memberOf(whole, service, sidecarIn(stack, service[0]), room))
  const [first, ...sidecars] = members
  const values = stack.map(([, service]) => service)
  const aliases = stack.flatMap((service) => aliasesOf(whole, service))
  const userData = members.flatMap(({ sidecar, userData }) =>
    userData.map((line) => `${sidecar ? `${sidecar}/` : ''}${line}\n`),
  )
  const nics = networks.cardsOf(name, values)
  const needs = [...(order.needs.get(stack) ?? [])]
  const spec = withoutUndefined({
    name,
    runtime: 'container',
    ...limitsOf(project, values),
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
    nics,
    services: project.stack || nics.some(({ network }) => network) ? [...new Set(aliases)] : undefined,
    dependsOn: needs.length > 0 ? needs.map((other) => nameOf(project, other)) : undefined,
    readyWhen: order.readyWhen.get(stack),
    autostart: first?.keys['restart'] === 'no' ? false : undefined,
    health: healthOfAll(
      project,
      stack,
      members.map(({ health }) => health),
    ),
    cloudInit: userData.length > 0 ? { userData: userData.join('') } : undefined,
  })
  stack[0][1].within(() => checkedSpec(spec))
  const secrets = members.flatMap((member) => member.secrets.map((each) => [each.name, each.source]))
  const services = stack.map(([key]) => key)
  return {
    services,
    spec: secrets.length > 0 ? { ...spec, secrets: Object.fromEntries(secrets) } : spec,
    hidden: members.flatMap(({ hidden }) => hidden),
    fills: storage.copies.flatMap(({ mount: { key, target }, ...copy }) =>
      services.includes(key) ? { ...copy, sidecar: sidecarIn(stack, key), path: target } : [],
    ),
  }
}

function memberOf(
  whole: Whole,
  [key, service]: Service,
  sidecar: string | undefined,
  room: { bytes: number },
) {
  const { environments, interpolated, order, project, services, storage } = whole
  const image = imageOf(whole, key, service)
  const own = environments.get(key) as Environment
  const others = [...environments.values()].flatMap(({ all }) => [...all])
  const harmless = [...environments.keys(), ...image.reference.split(/\W+/)]
  const passwords = new Passwords(() => [...own.all, ...others, ...interpolated], own.all, harmless)
  const hidden = project.stack && new PrivateValues(sidecar)
  const program = programOf(service, passwords, hidden)
  const health = healthOf(project, [key, service], passwords, {
    hidden,
    ofImage: project.stack?.healthOf(image.name),
  })
  const { env, userData } = hidden
    ? { env: publicVariables(service, own, passwords, hidden), userData: [] }
    : environmentOf(project, service, own, passwords)
  const mounts = storage.mountsOf(key, room, (text) => passwords.has(text), hidden)
  const written = [...devicesIn(service), ...storage.devices.filter((mount) => mount.key === key)]
  const devices = [...new Set(written.flatMap((device) => deviceOf(project, device)))]
  const keys = withoutUndefined({
    ...program,
    env,
    mounts: mounts.length > 0 ? mounts : undefined,
    ...settingsOf(project, service, jobsAmong(services).includes(key)),
    devices: devices.length > 0 ? devices : undefined,
    localTime: storage.localTime.has(key) || undefined,
    after: order.after.get(key),
  })
  return {
    sidecar,
    image: image.name,
    keys,
    health,
    userData,
    hidden: hidden?.all ?? [],
    secrets: own.secrets,
  }
}

function activeServices(all: Value, { variables }: ComposeTerms, mention: Project['mention']): Service[] {
  const active = (variables.get('COMPOSE_PROFILES') ?? '').split(',')
  const services = all.entries().filter(([, service]) => {
    if (service.at('extends').kind !== 'absent') service.at('extends').fail(RESOLVE)
    const profiles = service.at('profiles').texts()
    if (profiles.length === 0 || [...profiles, '*'].some((profile) => active.includes(profile))) return true
    service.entries()
    return mention(service, `the whole service, unless COMPOSE_PROFILES has ${profiles.join(' or ')}`)
  })
  return services.length > 0 && services.length <= SERVICES_MAX
    ? services
    : all.fail(`must have 1 to ${SERVICES_MAX} active services`)
}

/** Returns the image of a service. Services with the same source share one. */
function imageOf({ images, project }: Whole, key: string, service: Value): ComposedImage {
  const written = service.at('image').text()
  const platform = service.at('platform').text()
  const isBuilt = service.at('build').kind !== 'absent'
  const reference =
    written || (isBuilt ? `${project.name}-${key}` : service.fail('has neither image nor build'))
  const build = isBuilt
    ? `docker compose -p ${project.name} build ${shellLine(key)} && docker save ${shellLine(reference)}`
    : undefined
  const known = images.get(`${reference} ${platform} ${build}`)
  const name =
    project.stack && !isBuilt
      ? service.at('image').within(() => project.stack?.nameOf(reference) ?? '')
      : nameFor(`${project.name}-${key}`)
  const imported = shellLine(
    'godwit',
    'image',
    'import',
    name,
    build ? '-' : `docker://${reference}`,
    ...(platform ? ['--arch', platform] : []),
  )
  const image = known ?? {
    name,
    reference,
    platform,
    build,
    command: build ? `${build} | ${imported}` : imported,
  }
  images.set(`${reference} ${platform} ${build}`, image)
  return image
}

/**
 * Returns the names of a service on its networks. Those names also resolve with `_` in place of `-`, so that difference
 * is not reported.
 */
function aliasesOf({ project, services }: Whole, [key, service]: Service): string[] {
  const networks = service.at('networks')
  const aliases =
    networks.kind === 'map' ? networks.entries().flatMap(([, each]) => each.at('aliases').texts()) : []
  const linked = services
    .flatMap(([, other]) => other.at('links').texts())
    .flatMap((link) => (link.startsWith(`${key}:`) ? link.slice(key.length + 1) : []))
  const all = [key, ...service.at('container_name').texts(), ...aliases, ...linked]
  for (const name of all)
    if (!spellingsOf(nameFor(name)).includes(name.toLowerCase()))
      project.leave(service, `the name ${name}: others find it as ${nameFor(name)}`)
  // The host name counts as a name of the service, because Docker lets other containers resolve it.
  const hostname = service
    .at('hostname')
    .texts()
    .filter((name) => name === nameFor(name) && name !== '')
  return [...all, ...hostname].map(nameFor)
}
