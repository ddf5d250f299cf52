/** Builds the parts of a container's spec from the keys of a Compose service (compose.ts). */
import { FORWARDS_MAX } from '../../../protocols/limits.ts'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { variablesIn } from '../containers/env-file.ts'
import { HEALTH_SETTINGS, isAllowed } from '../health.ts'
import { readEnvFile, secondsIn, type Variables, wordsIn } from './compose-text.ts'
import { forCommand, forShell, type Passwords, SECRET_NAME, URL_WITH_LOGIN } from './compose-passwords.ts'
import type { Value } from './compose-value.ts'
import { bytesIn, type Keys, mibOf, nameFor, numberIn } from './foreign-vm.ts'

/** A mounted text file. `name` is its path inside the mounted folder, or empty if the file itself is mounted. */
export type TextFile = { readonly name: string; readonly text: string; readonly isProgram?: boolean }

export type Project = {
  readonly name: string
  /** The name of the project's network. A project with a single service has none. */
  readonly network: string | undefined
  readonly root: Value
  readonly variables: Variables
  /** Access to local files, with paths relative to the Compose file. */
  readonly files: {
    absolute(path: string): string
    kindOf(path: string): 'file' | 'folder' | undefined
    read(path: string): string
    /**
     * Reads a file, or all files of a folder. Returns undefined unless they are all world-readable text, and together
     * fit in `bytesMax`.
     */
    textsAt(path: string, bytesMax: number): TextFile[] | undefined
  }
  /** Absolute paths of folders that stay on the host. */
  readonly hostFolders: readonly string[]
  readonly volumeSize: string
  readonly after: string[]
  readonly leave: (value: { key: string }, why: string) => undefined
}

export function programOf(service: Value, passwords: Passwords): Keys {
  const [entrypoint, command] = ['entrypoint', 'command'].map((key) => {
    const value = service.at(key)
    const words = value.kind === 'list' ? value.texts() : value.as(wordsIn)
    return words && passwords.marked(words)
  })
  return {
    entrypoint: entrypoint?.map(forCommand),
    command: command?.map(forCommand),
    expand: [entrypoint, command].join().includes('\0') || undefined,
    user: service.at('user').text() || undefined,
    workdir: service.at('working_dir').text() || undefined,
  }
}

export function limitsOf({ leave }: Project, service: Value): { cpus: number; memoryMiB: number } {
  const limit = (key: string, older: string, read: typeof numberIn): number | undefined =>
    [`deploy.resources.limits.${key}`, older]
      .map((path) => service.at(path).as((text) => (text === '-1' ? 0 : read('it', text))))
      .find(Boolean)
  const cpus = limit('cpus', 'cpus', numberIn)
  const bytes = limit('memory', 'mem_limit', bytesIn)
  const given = [...(cpus ? [] : ['1 CPU']), ...(bytes ? [] : ['512 MiB'])]
  if (given.length > 0) leave(service, `it had no limit, and gets ${given.join(' and ')}`)
  if (cpus && !Number.isInteger(cpus)) leave(service, `its ${cpus} CPUs are rounded up`)
  return { cpus: Math.ceil(cpus ?? 1), memoryMiB: Math.max(16, mibOf(bytes) ?? 512) }
}

/** The environment of a service. `ofFiles` lists the variables that an env file sets. */
export type Environment = {
  readonly all: Map<string, string | undefined>
  readonly ofFiles: ReadonlySet<string>
  readonly secrets: ReturnType<typeof secretsOf>
}

export function variablesOf(project: Project, service: Value): Environment {
  const { files, leave, variables } = project
  const all = new Map<string, string | undefined>()
  for (const item of service.at('env_file').items()) {
    const option = (key: string): string | undefined =>
      item.kind === 'map' ? item.at(key).text() : undefined
    const path = option('path') ?? item.text() ?? ''
    const isOptional = option('required') === 'false'
    const isRaw = option('format') === 'raw'
    const isThere = files.kindOf(path) === 'file'
    if (!isThere && !isOptional) item.fail(`there is no file ${path}`)
    const text = isThere ? files.read(path) : ''
    const known = { ...variables, get: (name: string) => variables.get(name) ?? all.get(name) }
    for (const [name, value] of isRaw ? variablesIn(text) : item.within(() => readEnvFile(text, path, known)))
      all.set(name, value)
  }
  const ofFiles = new Set(all.keys())
  const written = service.at('environment')
  const pairs =
    written.kind === 'map'
      ? written.entries().map(([name, value]) => [name, value.text()])
      : written.texts().map((text) => text.split(/=(.*)/s))
  for (const [name = '', value = variables.get(name)] of pairs)
    all.set(name, value ?? leave(written, `${name} has no value here`))
  return { all, ofFiles, secrets: secretsOf(project, service, all) }
}

export const fitsUserData = (name: string, value: string): boolean =>
  /^[\w.-]+$/.test(name) && !/[\r\n\0]|\$\{secret\./.test(value)

/**
 * Splits a service's variables between `env` and the user data. Every peer may read `env`, so variables that look
 * secret or come from an env file go into the user data.
 */
export function environmentOf(
  project: Project,
  service: Value,
  { all, ofFiles, secrets }: Environment,
  passwords: Passwords,
): { env: Keys | undefined; userData: string[] } {
  const { leave } = project
  const written = service.at('environment')
  const env: [string, string][] = []
  const userData: string[] = []
  for (const [name, value] of new Map([...all, ...passwords.used])) {
    if (value === undefined || secrets.some(({ variable }) => name === `${variable}_FILE`)) continue
    const isSecret =
      ofFiles.has(name) || SECRET_NAME.test(name) || URL_WITH_LOGIN.test(value) || passwords.has(value)
    if (!isSecret) env.push([name, value])
    else if (fitsUserData(name, value)) userData.push(`${name}=${value}`)
    else
      leave(
        written,
        `${name} is left out: it may be private, and fits no line of user data. Give it as a file`,
      )
  }
  for (const { name, variable } of secrets) {
    userData.push(`${variable}=\${secret.${name}}`)
    leave(written, `${variable}_FILE: the secret is in ${variable}`)
  }
  return { env: env.length > 0 ? Object.fromEntries(env) : undefined, userData }
}

/**
 * Returns the secrets that a service can get as variables instead of files. By a convention of images, a program that
 * takes NAME_FILE also takes NAME.
 */
function secretsOf(
  { root }: Project,
  service: Value,
  env: ReadonlyMap<string, string | undefined>,
): { item: Value; name: string; variable: string; source: Keys }[] {
  return service
    .at('secrets')
    .items()
    .flatMap((item) => {
      const [name = '', target = name] =
        item.kind === 'map' ? [item.at('source').text(), item.at('target').text()] : item.texts()
      const [file, variable] = ['file', 'environment'].map((key) =>
        root.at('secrets').member(name).at(key).text(),
      )
      // The secret is read with `cat`, because a `file` source would keep the final line break, which a variable cannot
      // hold.
      const source = file ? { exec: ['cat', '--', file] } : { env: variable }
      const users = [...env].filter(
        ([key, value]) =>
          /^\w*[^\W_]_FILE$/.test(key) && [target, `/run/secrets/${target}`].includes(value ?? ''),
      )
      if (!(file ?? variable)) return []
      return users.map(([key]) => ({
        item,
        name: nameFor(name),
        variable: key.replace(/_FILE$/, ''),
        source,
      }))
    })
}

/**
 * Returns the NICs for the services of one VM. A network publishes a port at every address, so a port that is bound to
 * one address is forwarded to a second NIC instead.
 */
export function cardsOf({ after, leave, network }: Project, vm: string, services: readonly Value[]): Keys[] {
  if (services.every((service) => service.at('network_mode').text() === 'none')) return []
  const forwards = new Set<string>()
  const listeners = new Map<string, Value>()
  for (const service of services) {
    const mode = service.at('network_mode')
    if (mode.kind !== 'absent' && !mode.text()?.startsWith('service:'))
      leave(mode, 'it has a NIC of its own, and only its `ports` are opened')
    const ports = service
      .at('ports')
      .items()
      .flatMap((item) => portsIn(item, leave))
    for (const { address, port, target } of ports)
      if (network && address === '')
        after.push(`godwit network publish ${network} ${vm}:${target} --port ${port}`)
      else forwards.add(`${address && `${address}:`}${port}:${target}`)
    // All ports are open on the network, so `expose` serves only to find port conflicts.
    const exposed = service
      .at('expose')
      .texts()
      .map((port) => port.replace(/\/tcp$/, ''))
    for (const port of new Set([...ports.map(({ target }) => target), ...exposed])) {
      const other = listeners.get(port) ?? service
      if (other !== service)
        leave(
          service,
          `the port ${port}, which ${other.key} has too: one of them fails until it gets another`,
        )
      listeners.set(port, other)
    }
  }
  const user =
    forwards.size > 0 ? [{ kind: 'user', forwards: [...forwards] }] : network ? [] : [{ kind: 'user' }]
  return [...(network ? [{ kind: 'network', network }] : []), ...user]
}

function portsIn(item: Value, leave: Project['leave']): { address: string; port: number; target: string }[] {
  const part = (key: string): string => item.at(key).text() ?? ''
  const text =
    item.kind === 'map'
      ? `${part('host_ip')}:${part('published')}:${part('target')}/${part('protocol') || 'tcp'}`
      : item.text()
  const [, address = '', from, , first, last = first, protocol = 'tcp'] =
    /^(?:(?:([\da-f.:[\]]{0,48}):)?(?:(\d+)(-\d+)?)?:)?(\d+)(?:-(\d+))?(?:\/(tcp|udp|sctp))?$/.exec(
      text?.toLowerCase() ?? '',
    ) ?? item.fail('write [ADDRESS:]PORT:PORT')
  const port = Number(from ?? 0)
  const count = Number(last) - Number(first) + 1
  if (count < 1 || Number(first) < 1 || Math.max(port + count - 1, Number(last)) > 65_535)
    item.fail('a port is a number from 1 to 65535')
  if (port === 0) return leave(item, 'it names no port of the host, and none is chosen') ?? []
  if (address.includes(':') || protocol === 'sctp' || count > FORWARDS_MAX)
    return leave(item, `only TCP and UDP over IPv4 are opened, in ranges of up to ${FORWARDS_MAX}`) ?? []
  return Array.from({ length: count }, (_, at) => ({
    address: address === '0.0.0.0' ? '' : address,
    port: port + at,
    target: `${Number(first) + at}${protocol === 'udp' ? '/udp' : ''}`,
  }))
}

/** Converts a `healthcheck`, using Docker's defaults. As in Docker, an unhealthy container is not restarted. */
export function healthOf(
  { leave }: Project,
  key: string,
  check: Value,
  passwords: Passwords,
): Keys | undefined {
  const test = check.at('test')
  const [form = 'NONE', ...words] = test.kind === 'text' ? ['CMD-SHELL', ...test.texts()] : test.texts()
  if (check.at('disable').isOn() || form === 'NONE') return undefined
  if (form !== 'CMD' && form !== 'CMD-SHELL') test.fail('must begin with CMD, CMD-SHELL or NONE')
  const span = (setting: 'interval' | 'startPeriod' | 'timeout', value: Value, otherwise: number): string => {
    const text = `${value.as(secondsIn) || otherwise}s`
    const { longest } = HEALTH_SETTINGS[setting]
    return isAllowed(setting, text) ? text : (leave(value, `it is cut to ${longest}`) ?? longest)
  }
  // A service's name resolves only once its check has passed, so the check uses 127.0.0.1 instead of that name.
  const marked = passwords.marked(words)
  const written = form === 'CMD' ? shellLine(...marked) : marked.join(' ')
  // A check with a password runs in a shell, because only a shell expands the password's variable.
  const line = (
    form === 'CMD' && forShell(written) === written ? `exec:${written}` : forShell(written)
  ).replaceAll(/(?<=:\/\/|\s-h |--host[ =])[\w.-]+/g, (host) => (host === key ? '127.0.0.1' : host))
  return {
    checks: [line],
    interval: span('interval', check.at('interval'), 30),
    timeout: span('timeout', check.at('timeout'), 30),
    startPeriod: span('startPeriod', check.at('start_period'), 1),
    failures: Math.min(
      HEALTH_SETTINGS.failures.max,
      check.at('retries').as((text) => numberIn('it', text)) || 3,
    ),
    restarts: 0,
  }
}
