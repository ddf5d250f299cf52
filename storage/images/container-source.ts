/** How an operator names the image of a container. Pure, and small: the CLI loads it. */
import type { ContainerArch } from './container-settings.ts'

/** Some registries take a whole key file as a password. */
export const REGISTRY_SECRET_MAX = 16_384

export type RegistryLogin = {
  readonly user: string
  readonly password: string
  /** Some registries give this at a login, in place of a password. */
  readonly identityToken?: string | undefined
}

/** With these a source is a container, whatever it looks like. */
export type ContainerTerms = {
  /** Absent: the only one of the image, or else that of this host. */
  readonly arch?: ContainerArch | undefined
  /** Which image of an archive with several. */
  readonly tag?: string | undefined
  readonly login?: RegistryLogin | undefined
  /** Allows plain HTTP, and any certificate. */
  readonly insecure?: boolean | undefined
  /** Certificates as PEM, trusted beside those of the host. */
  readonly ca?: string | undefined
}

export const isRegistry = (source: string): boolean => source.startsWith('docker://')

/** By Docker's rule, the registry of a name without a host. */
export const DEFAULT_REGISTRY = 'docker.io'

export const REFERENCE_FORM =
  'an image of a registry is named docker://HOST[:PORT]/NAME[:TAG][@sha256:HEX], with NAME in lower case; a login goes into --username'

export type Reference = {
  readonly host: string
  /** `HOST/NAME` */
  readonly repository: string
  /** `:TAG`, or `@DIGEST` if there is one. */
  readonly version: string
}

const HOST = /^(localhost|[a-z0-9-]+(\.[a-z0-9-]+)+|[a-z0-9-]+(?=:)|\[[0-9a-f:]+\])(:\d{1,5})?(?=\/)/i
const NAME = /^([a-z0-9][a-z0-9._/-]{0,254})(:\w[\w.-]{0,127})?(@sha256:[0-9a-f]{64})?$/

export function parseReference(source: string): Reference | undefined {
  const text = source.slice('docker://'.length)
  const typed = HOST.exec(text)?.[0]
  const [, name, tag = ':latest', digest] =
    NAME.exec(typed === undefined ? text : text.slice(typed.length + 1)) ?? []
  const host = typed === undefined || typed === `index.${DEFAULT_REGISTRY}` ? DEFAULT_REGISTRY : typed
  return name === undefined ? undefined : { host, repository: `${host}/${name}`, version: digest ?? tag }
}

const ARCHS = new Map<string, ContainerArch>([
  ...['x86-64', 'x86_64', 'amd64', 'x64'].map((name) => [name, 'x86-64'] as const),
  ...['arm64', 'aarch64', 'arm64/v8'].map((name) => [name, 'arm64'] as const),
])

/** Takes the names of Linux, Docker and Node. */
export const archNamed = (name: string): ContainerArch | undefined => ARCHS.get(name.replace(/^linux\//, ''))
