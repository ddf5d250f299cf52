/** Builds the parts of a container's spec from the keys of a Compose service (compose.ts). */
import { CHECK_LENGTH_MAX } from '../../../protocols/limits.ts'
import type { ImageHealth } from '../../../storage/images/container-settings.ts'
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { variablesIn } from '../containers/env-file.ts'
import { HEALTH_SETTINGS, isAllowed } from '../health.ts'
import { readEnvFile, secondsIn, type Variables, wordsIn } from './compose-text.ts'
import { forCommand, forShell, type Passwords, SECRET_NAME, URL_WITH_LOGIN } from './compose-passwords.ts'
import type { Value } from './compose-value.ts'
import { bytesIn, type Keys, mibOf, nameFor, numberIn } from './foreign-vm.ts'
import { NO_LIMIT } from '../containers/container-limits.ts'
import type { PrivateValues } from './compose-private.ts'

/** A mounted text file. `name` is its path inside the mounted folder, or empty if the file itself is mounted. */
export type TextFile = { readonly name: string; readonly text: string; readonly isProgram?: boolean }

/** What `apply` knows of the site at which a Compose file runs as a stack. */
type StackTerms = {
  readonly site: string
  /** The folders and devices of the site's hosts. */
  readonly offers: readonly {
    readonly name: string
    readonly kind: string
    readonly path: string
    readonly node?: string | undefined
  }[]
  readonly networks: readonly { readonly name: string }[]
  /** The quota of the stack's project. */
  readonly quota: { readonly cpus: number | null; readonly memoryMiB: number | null }
  /** Returns the name in the mesh for the image of a registry. */
  readonly nameOf: (reference: string) => string
  /** Returns the HEALTHCHECK of an image of the mesh, if it is known to have one. */
  readonly healthOf: (image: string) => ImageHealth | undefined
}

export type Project = {
  readonly name: string
  /** Absent for `godwit import`. */
  readonly stack?: StackTerms | undefined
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
  /** The entries that a host's configuration needs for the file, and that none has. */
  readonly lacking: { key: 'devices' | 'folders'; name: string; path: string; item: Value }[]
  /** Reports a key without which the service behaves differently. */
  readonly leave: (value: { key: string }, why: string) => undefined
  /** Reports something that the operator should know, although nothing is lost. */
  readonly mention: (value: { key: string }, why: string) => undefined
}

/**
 * Returns the words of a stack's command or check, without those that have a password or a part from a variable.
 * @param read Splits the value into its words.
 */
function publicWords(
  value: Value,
  read: (value: Value) => string[],
  passwords: Passwords,
  hidden: PrivateValues,
): string[] {
  const words = read(value)
  const plain = read(value.masked())
  const marked = passwords.marked(words)
  return words.map((word, at) =>
    marked[at] === word && plain.includes(word) ? word : hidden.hide(word, marked[at] !== word),
  )
}

/** @param hidden Given for a stack. */
export function programOf(service: Value, passwords: Passwords, hidden: PrivateValues | undefined): Keys {
  const read = (value: Value): string[] => (value.kind === 'list' ? value.texts() : (value.as(wordsIn) ?? []))
  const [entrypoint, command] = ['entrypoint', 'command'].map((key) => {
    const value = service.at(key)
    if (value.kind === 'absent') return undefined
    return hidden ? publicWords(value, read, passwords, hidden) : passwords.marked(read(value))
  })
  return {
    entrypoint: entrypoint?.map(forCommand),
    command: command?.map(forCommand),
    expand: [entrypoint, command].join().includes('\0') || undefined,
    user: service.at('user').text() || undefined,
    workdir: service.at('working_dir').text() || undefined,
  }
}

/** Returns the spec keys for the limits and the reservation of the services of one VM. */
export function limitsOf({ mention, stack }: Project, services: readonly Value[]): Keys {
  const amountOf = (service: Value, paths: string[], read: typeof numberIn): number | undefined =>
    paths.map((path) => service.at(path).as((text) => (text === '-1' ? 0 : read('it', text)))).find(Boolean)
  const all = services.map((service) => {
    const cpus = amountOf(service, ['deploy.resources.limits.cpus', 'cpus'], numberIn)
    const bytes = amountOf(service, ['deploy.resources.limits.memory', 'mem_limit'], bytesIn)
    const needsCpus = !cpus && (stack === undefined || stack.quota.cpus !== null)
    const needsMemory = !bytes && (stack === undefined || stack.quota.memoryMiB !== null)
    const given = [...(needsCpus ? ['1 CPU'] : []), ...(needsMemory ? ['512 MiB'] : [])].join(' and ')
    if (given !== '')
      mention(
        service,
        `it had no limit, and gets ${given}${stack ? ', because its project has a quota' : ''}`,
      )
    return {
      cpus: cpus ?? (needsCpus ? 1 : Infinity),
      memoryMiB: Math.max(16, mibOf(bytes) ?? (needsMemory ? 512 : Infinity)),
      keptCpus: amountOf(service, ['deploy.resources.reservations.cpus'], numberIn) ?? 0,
      keptMiB:
        mibOf(amountOf(service, ['deploy.resources.reservations.memory', 'mem_reservation'], bytesIn)) ?? 0,
    }
  })
  const sum = (key: keyof (typeof all)[number]): number => all.reduce((total, each) => total + each[key], 0)
  const cpus = Math.max(...all.map((each) => each.cpus))
  const reserve = { cpus: sum('keptCpus') || undefined, memoryMiB: sum('keptMiB') || undefined }
  return {
    cpus: cpus === Infinity ? NO_LIMIT : cpus,
    ...(sum('memoryMiB') === Infinity ? { memory: NO_LIMIT } : { memoryMiB: sum('memoryMiB') }),
    reserve: (reserve.cpus ?? reserve.memoryMiB) && reserve,
  }
}

/** The environment of a service. `ofFiles` lists the variables that an env file sets, and `ofShell` those with a part from the shell or `.env`. */
export type Environment = {
  readonly all: Map<string, string | undefined>
  readonly ofFiles: ReadonlySet<string>
  readonly ofShell: ReadonlySet<string>
  readonly secrets: ReturnType<typeof secretsOf>
}

export function variablesOf(project: Project, service: Value): Environment {
  const { files, mention, stack, variables } = project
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
  const ofShell = new Set<string>()
  for (const { item, name, text } of written.pairs()) {
    all.set(name, text ?? variables.get(name) ?? mention(written, `${name} has no value here`))
    if (text === undefined || item.hasVariable()) ofShell.add(name)
  }
  return { all, ofFiles, ofShell, secrets: stack ? [] : secretsOf(project, service, all) }
}

/** Returns the public variables of a stack's service, and adds the others to `hidden`. */
export function publicVariables(
  service: Value,
  { all, ofFiles, ofShell }: Environment,
  passwords: Passwords,
  hidden: PrivateValues,
): Keys | undefined {
  const env: [string, string][] = []
  for (const [name, value] of all) {
    if (value === undefined) continue
    const isPassword =
      (SECRET_NAME.test(name) && !name.endsWith('_FILE')) ||
      URL_WITH_LOGIN.test(value) ||
      passwords.has(value)
    if (!isPassword && !ofFiles.has(name) && !ofShell.has(name)) env.push([name, value])
    else if (/^[^=\s#/:]+$/.test(name) && !value.includes('\0')) hidden.add(name, value, isPassword)
    else
      service.at('environment').fail(`${name} cannot be the name of a private variable, or has a zero byte`)
  }
  return env.length > 0 ? Object.fromEntries(env) : undefined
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
 * Converts a `healthcheck`, using the image's values and then Docker's defaults. As in Docker, an unhealthy container is
 * not restarted.
 */
export function healthOf(
  { leave }: Project,
  [key, service]: readonly [string, Value],
  passwords: Passwords,
  {
    hidden,
    ofImage,
  }: { readonly hidden: PrivateValues | undefined; readonly ofImage: ImageHealth | undefined },
): Keys | undefined {
  const check = service.at('healthcheck')
  const test = check.at('test')
  const read = (value: Value): string[] =>
    value.kind === 'text' ? ['CMD-SHELL', ...value.texts()] : value.texts()
  const written = hidden ? publicWords(test, read, passwords, hidden) : passwords.marked(read(test))
  const [form = 'NONE', ...words] = written.length > 0 ? written : (ofImage?.test ?? [])
  const span = (setting: 'interval' | 'startPeriod' | 'timeout', value: Value, otherwise: number): string => {
    const text = `${value.as(secondsIn) || otherwise}s`
    const { longest } = HEALTH_SETTINGS[setting]
    return isAllowed(setting, text) ? text : (leave(value, `it is cut to ${longest}`) ?? longest)
  }
  // A check that something waits for is tried every second until it has passed.
  check.at('start_interval')
  const times = {
    interval: span('interval', check.at('interval'), ofImage?.intervalSeconds || 30),
    timeout: span('timeout', check.at('timeout'), ofImage?.timeoutSeconds || 30),
    startPeriod: span('startPeriod', check.at('start_period'), ofImage?.startSeconds || 1),
  }
  const retries = check.at('retries').as((text) => numberIn('it', text)) || ofImage?.retries || 3
  if (check.at('disable').isOn() || form === 'NONE') return undefined
  if (form !== 'CMD' && form !== 'CMD-SHELL') test.fail('must begin with CMD, CMD-SHELL or NONE')
  const text = form === 'CMD' ? shellLine(...words) : words.join(' ')
  // An imported check with a password runs in a shell, because only a shell expands the password's variable.
  const line = form === 'CMD' && forShell(text) === text ? `exec:${text}` : forShell(text)
  // An imported service's name resolves only once its check has passed, so the check uses 127.0.0.1 instead.
  const local = line.replaceAll(/(?<=:\/\/|\s-h |--host[ =])[\w.-]+/g, (host) =>
    host === key ? '127.0.0.1' : host,
  )
  const own = hidden && line.length > CHECK_LENGTH_MAX / 2 && text === line ? hidden.hide(text, false) : line
  return {
    checks: [hidden ? own : local],
    ...times,
    failures: Math.min(HEALTH_SETTINGS.failures.max, retries),
    restarts: 0,
  }
}
