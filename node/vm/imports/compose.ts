/**
 * Translates a Compose file into documents for `apply`. Each service becomes the container PROJECT-SERVICE. Several share one network, on
 * which each carries its own name as a service.
 */
import { crc32 } from 'node:zlib'
import type { YamlDocument } from '../../base/config/yaml.ts'
import {
  cardsOf,
  environmentOf,
  healthOf,
  limitsOf,
  NO_FILES,
  programOf,
  type Project,
  variablesOf,
  volumesOf,
} from './compose-service.ts'
import { shellLine } from './compose-text.ts'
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

export type ComposeTerms = Pick<Project, 'files' | 'variables' | 'volumeSize'> & {
  /** Of the project, before that in the file. */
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
  readonly documents: readonly Keys[]
  readonly leftBehind: readonly LeftBehind[]
}

/** A /22 has addresses for these in a few sites. */
const SERVICES_MAX = 256
const RESOLVE = 'is not followed; this resolves it: docker compose config | godwit import -'
const REASONS: readonly (readonly [key: RegExp, why: string])[] = [
  [/(^|\.)(secrets|configs)$/, NO_FILES],
  [
    /\.(privileged|cap_add|security_opt|devices|pid|ipc)$/,
    "a container gets no more rights on its host's kernel",
  ],
  [/\.(replicas|scale)$/, 'one is made; a fleet has a `count`'],
]

export function translateCompose(document: YamlDocument, terms: ComposeTerms): Composed {
  const interpolated = new Map<string, string | undefined>()
  const get = (key: string): string | undefined => interpolated.set(key, terms.variables.get(key)).get(key)
  const root = new Value({ document, variables: { ...terms.variables, get } })
  if (root.kind === 'map' && root.at('include').kind !== 'absent') root.at('include').fail(RESOLVE)
  if (root.kind !== 'map' || root.at('services').kind !== 'map')
    root.fail('has no `services`, so it is no Compose file; godwit vm import takes VMs')
  root.at('version')
  const left: LeftBehind[] = []
  const leave = ({ key }: { key: string }, why: string): undefined => void left.push({ key, why })
  const written = root.at('name').text()
  const name = nameFor(terms.name ?? written ?? terms.folder) || root.fail('its project needs a name: --name')
  const services = activeServices(root.at('services'), terms, leave)
  const names = new Map(services.map(([key]) => [key, nameFor(`${name}-${key}`)]))
  if (new Set(names.values()).size < names.size)
    root.at('services').fail('two of them would get the same name')
  const network = services.length > 1 ? name : undefined
  const project: Project = { ...terms, name, network, root, leave, after: [] }
  const images = new Map<string, { name: string; command: string }>()
  const volumes = volumesOf(project, services)
  const environments = services.map(([, service]) => variablesOf(project, service))
  const specs = services.map(([key, service], at) => {
    const vm = names.get(key) ?? ''
    const source = sourceOf(project, key, service)
    const image = images.get(source('')) ?? { name: vm, command: source(vm) }
    images.set(source(''), image)
    const own = environments[at] as (typeof environments)[number]
    const others = environments.flatMap(({ all }) => [...all])
    const harmless = [...names.keys(), ...source('').split(/\W+/)]
    const passwords = new Passwords(() => [...own.all, ...others, ...interpolated], own.all, harmless)
    const program = programOf(service, passwords)
    const health = healthOf(project, key, service.at('healthcheck'), passwords)
    const { cloudInit, env, secrets } = environmentOf(project, service, own, passwords)
    const container = withoutUndefined({ ...program, env })
    const spec = withoutUndefined({
      name: vm,
      runtime: 'container',
      ...limitsOf(project, service),
      container: Object.keys(container).length > 0 ? container : undefined,
      disks: [{ image: image.name }, ...(volumes.get(key) ?? [])],
      nics: cardsOf(project, vm, service),
      services: aliasesOf(project, key, service),
      dependsOn: dependenciesOf(project, service, names),
      health,
      cloudInit,
    })
    if (service.at('restart').text() !== undefined)
      leave(
        service.at('restart'),
        'it is started again after a failure and a boot, but not after exit status 0',
      )
    service.within(() => checkedSpec(spec))
    return { ...spec, ...(secrets && { secrets }) }
  })
  if (root.at('networks').kind !== 'absent')
    leave(root.at('networks'), 'all services share one network; godwit network rule keeps them apart')
  root.at('volumes')
  for (const key of root.unread())
    leave({ key }, REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? NO_SUCH_SETTING)
  for (const variable of terms.variables.unset)
    leave({ key: `\${${variable}}` }, 'it is not set, and counts as empty')
  return {
    name,
    before: [...images.values()].map(({ command }) => command),
    after: project.after,
    documents: [...(network ? [{ network, subnet: terms.subnet ?? subnetFor(name) }] : []), ...specs],
    leftBehind: left,
  }
}

/** The same at each import, and seldom that of another project. */
const subnetFor = (name: string): string =>
  `10.${128 + ((crc32(name) >>> 6) % 64)}.${4 * (crc32(name) % 64)}.0/22`

function activeServices(all: Value, { variables }: ComposeTerms, leave: Project['leave']): [string, Value][] {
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

/** The command that imports its image under a name. */
function sourceOf({ name }: Project, key: string, service: Value): (image: string) => string {
  const [reference, platform] = [service.at('image').text(), service.at('platform').text()]
  const command = (image: string, from: string): string =>
    shellLine('godwit', 'image', 'import', image, from, ...(platform ? ['--arch', platform] : []))
  if (service.at('build').kind === 'absent')
    return (image) => command(image, `docker://${reference || service.fail('has neither image nor build')}`)
  return (image) =>
    `docker compose -p ${name} build ${shellLine(key)} && docker save ${shellLine(reference ?? `${name}-${key}`)} | ${command(image, '-')}`
}

function aliasesOf({ leave, network }: Project, key: string, service: Value): string[] | undefined {
  const networks = service.at('networks')
  const aliases =
    networks.kind === 'map' ? networks.entries().flatMap(([, each]) => each.at('aliases').texts()) : []
  const all = [key, ...service.at('container_name').texts(), ...aliases]
  if (network === undefined) return undefined
  for (const name of all)
    if (nameFor(name) !== name.toLowerCase())
      leave(service, `the name ${name}: others find it as ${nameFor(name)}`)
  return [...new Set(all.map(nameFor))]
}

function dependenciesOf(
  { leave }: Project,
  service: Value,
  names: ReadonlyMap<string, string>,
): string[] | undefined {
  const all = service.at('depends_on')
  const others = (
    all.kind === 'map' ? all.entries() : all.texts().map((key) => [key, undefined] as const)
  ).flatMap(([key, terms]) => {
    const [condition, isOptional] = [terms?.at('condition'), terms?.at('required').text() === 'false']
    if (condition?.text() === 'service_completed_successfully')
      return leave(condition, `it does not wait for ${key} to end`) ?? []
    if (condition?.text() === 'service_healthy')
      leave(condition, `it waits until ${key} runs, whose name answers once it is healthy`)
    return names.get(key) ?? (isOptional ? [] : all.fail(`there is no active service ${key}`))
  })
  return others.length > 0 ? [...new Set(others)] : undefined
}
