/**
 * Parses the names with which an operator refers to a container's image. This file is pure and small, because the CLI
 * loads it.
 */
import type { ContainerArch } from './container-settings.ts'

/** The length limit of a registry password. It is large because some registries take a whole key file as the password. */
export const REGISTRY_SECRET_MAX = 16_384

export type RegistryLogin = {
  readonly user: string
  readonly password: string
  /** A token that some registries issue at login, to be used instead of a password. */
  readonly identityToken?: string | undefined
}

/**
 * The options for importing a container. If they are given, the source is treated as a container, whatever it looks
 * like.
 */
export type ContainerTerms = {
  /** The architecture to import. The default is the image's only architecture, or else that of this host. */
  readonly arch?: ContainerArch | undefined
  /** The tag that selects one image from an archive with several. */
  readonly tag?: string | undefined
  readonly login?: RegistryLogin | undefined
  /** Whether to allow plain HTTP, and to accept any certificate. */
  readonly insecure?: boolean | undefined
  /** CA certificates in PEM format, which are trusted in addition to the host's. */
  readonly ca?: string | undefined
  /** The digest of a version that the caller has. If the registry has no other, the pull ends with NAME_TAKEN. */
  readonly unless?: string | undefined
}

export const isRegistry = (source: string): boolean => source.startsWith('docker://')

/** By Docker's rule, the registry of a name without a host. */
export const DEFAULT_REGISTRY = 'docker.io'

export const REFERENCE_FORM =
  'an image of a registry is named docker://HOST[:PORT]/NAME[:TAG][@sha256:HEX], with NAME in lower case; a login goes into --username'

export type Reference = {
  readonly host: string
  /** The repository, as `HOST/NAME`. */
  readonly repository: string
  /** The version as `@DIGEST` if the reference has a digest, and otherwise as `:TAG`. */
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

/** Returns the architecture for a name as Linux, Docker or Node spell it. */
export const archNamed = (name: string): ContainerArch | undefined => ARCHS.get(name.replace(/^linux\//, ''))
