/**
 * Parses the documents of an OCI or Docker image: index, manifest and configuration. This file is pure, and its
 * functions throw IMAGE_INVALID for bad input.
 */
import { GodwitError } from '../../protocols/errors.ts'
import { CONTAINER_BYTES_MAX, CONTAINER_LAYERS_MAX } from '../../protocols/limits.ts'
import {
  integer,
  list,
  matching,
  type Of,
  optional,
  record,
  type Shape,
  text,
} from '../../protocols/shape.ts'
import { printable, TOO_LARGE } from './container-archives.ts'
import {
  type ContainerArch,
  type ContainerSettings,
  DIGEST,
  type ImageHealth,
  SETTINGS_BYTES,
} from './container-settings.ts'
import { archNamed } from './container-source.ts'

/** The size limit of a JSON document, which is the same as in registries. */
export const DOCUMENT_BYTES_MAX = 4 * 1024 ** 2
const ITEMS_MAX = 4_096

/** Returns an IMAGE_INVALID error with an empty path, which the importer later replaces with the source's name. */
export const refusal = (why: string): GodwitError => new GodwitError({ code: 'IMAGE_INVALID', path: '', why })

const word = optional(text(SETTINGS_BYTES, 0))
const words = optional(list(text(SETTINGS_BYTES, 0), ITEMS_MAX))
const digest = matching(DIGEST, 'a SHA-256 digest')
const descriptor = record({
  digest,
  size: integer(0, Number.MAX_SAFE_INTEGER),
  urls: words,
  platform: optional(record({ os: word, architecture: word, variant: word })),
  annotations: optional(
    record({ 'org.opencontainers.image.ref.name': word, 'io.containerd.image.name': word }),
  ),
})
export type Descriptor = Of<typeof descriptor>

const documentShape = record({
  manifests: optional(list(descriptor, ITEMS_MAX)),
  config: optional(descriptor),
  layers: optional(list(descriptor, ITEMS_MAX)),
})
export type OciManifest = { readonly config: Descriptor; readonly layers: readonly Descriptor[] }

/** Parses an index or a manifest. For an index it returns the list of entries. */
export function parseDocument(json: Buffer): Descriptor[] | OciManifest {
  const { config, layers = [], manifests } = parse(documentShape, json, 'manifest')
  if (manifests !== undefined) return manifests
  if (config === undefined) throw refusal('its manifest is neither of OCI nor of Docker schema 2')
  if (config.size > DOCUMENT_BYTES_MAX)
    throw refusal(`its configuration has more than ${DOCUMENT_BYTES_MAX} bytes`)
  if (layers.length > CONTAINER_LAYERS_MAX) throw refusal(`it has more than ${CONTAINER_LAYERS_MAX} layers`)
  if ([config, ...layers].some(({ urls = [] }) => urls.length > 0))
    throw refusal('it has layers on other servers, as images for Windows do')
  if (blobBytes({ config, layers }) > CONTAINER_BYTES_MAX) throw refusal(TOO_LARGE)
  return { config, layers }
}

export const blobBytes = ({ config, layers }: OciManifest): number =>
  layers.reduce((sum, { size }) => sum + size, config.size)

/** Returns the entries of an archive's index that match `tag`. Throws unless they belong to exactly one image. */
export function entriesTagged(entries: readonly Descriptor[], tag: string | undefined): Descriptor[] {
  const tagsOf = ({ annotations = {} }: Descriptor): string[] => Object.values(annotations)
  const found = entries.filter((entry) => tag === undefined || tagsOf(entry).some((each) => isTag(each, tag)))
  const images = new Set(found.map((entry) => entry.digest))
  const names = new Set(found.map((entry) => tagsOf(entry).join()).filter(Boolean))
  if (images.size === 1 || (images.size > 1 && names.size <= 1)) return found
  throw unchosen('oci-archive', entries.flatMap(tagsOf), tag)
}

/** Returns the position of the image with this tag in the manifest.json of `docker save`. */
export function savedImageTagged(json: Buffer, tag: string | undefined): number {
  const images = parse(list(record({ RepoTags: words }), ITEMS_MAX), json, 'manifest').map(
    ({ RepoTags = [] }) => RepoTags,
  )
  const [first, second] = images.flatMap((tags, at) =>
    tag === undefined || tags.some((each) => isTag(each, tag)) ? [at] : [],
  )
  if (first === undefined || second !== undefined) throw unchosen('docker-archive', images.flat(), tag)
  return first
}

const isTag = (full: string, typed: string): boolean =>
  [`/${typed}`, `:${typed}`, `/${typed}:latest`].some((end) => `/${full}`.endsWith(end))

const unchosen = (form: string, tags: readonly string[], tag: string | undefined): GodwitError =>
  refusal(
    `it does not have exactly one image${tag === undefined ? '' : ` ${tag}`}: name one as ${form}:PATH:TAG. Its tags: ${listed(tags)}`,
  )

const listed = (names: readonly string[]): string => printable([...new Set(names)].join(', '), 300) || 'none'

/**
 * Returns the index entry for the architecture `wanted`. If none is wanted, it prefers this host's architecture `own`,
 * and then any other supported architecture.
 */
export function entryFor(
  entries: readonly Descriptor[],
  wanted: ContainerArch | undefined,
  own: ContainerArch,
): Descriptor {
  const archOf = ({ platform }: Descriptor) =>
    platform?.os === 'linux' ? archNamed(platform.architecture ?? '') : undefined
  // The lowest variant of an architecture is preferred, because it runs on every CPU.
  const sorted = entries.toSorted((a, b) =>
    (a.platform?.variant ?? '').localeCompare(b.platform?.variant ?? ''),
  )
  const found =
    sorted.find((entry) => archOf(entry) === (wanted ?? own)) ??
    sorted.find(
      (entry) => entry.platform === undefined || (wanted === undefined && archOf(entry) !== undefined),
    )
  if (found !== undefined) return found
  const others = entries.flatMap(({ platform }) =>
    platform?.os === 'unknown' ? [] : `${platform?.os}/${platform?.architecture}`,
  )
  throw refusal(`it has no image for Linux on ${wanted ?? own}. It has: ${listed(others)}`)
}

const configShape = record({
  os: word,
  architecture: word,
  rootfs: optional(record({ diff_ids: optional(list(digest, ITEMS_MAX)) })),
  config: optional(
    record({
      Entrypoint: words,
      Cmd: words,
      Env: words,
      User: word,
      WorkingDir: word,
      StopSignal: word,
      Healthcheck: (value) => healthIn(value),
      Volumes: (value, at) => words(Object.keys(value ?? {}).toSorted(), at),
    }),
  ),
})

/** Reads `Healthcheck`, whose times are in nanoseconds. A malformed one counts as none, because the image runs without it. */
function healthIn(value: unknown): ImageHealth | undefined {
  const { Interval, Retries, StartPeriod, Test, Timeout } = (value ?? {}) as Record<string, unknown>
  if (!Array.isArray(Test) || Test.length < 2 || Test.some((each) => typeof each !== 'string'))
    return undefined
  const count = (number: unknown, unit = 1e9): number =>
    typeof number === 'number' && number > 0 ? Math.min(Math.ceil(number / unit), 86_400) : 0
  const times = {
    intervalSeconds: count(Interval),
    timeoutSeconds: count(Timeout),
    startSeconds: count(StartPeriod),
  }
  return { test: Test as string[], ...times, retries: count(Retries, 1) }
}

/** The settings that do not come from an image's files. */
export type RunSettings = Omit<ContainerSettings, 'godwitContainer' | 'groups' | 'users'>

/** Parses an image's configuration. `layers` in the result has the digests of the uncompressed layers. */
export function parseConfig(json: Buffer): { readonly run: RunSettings; readonly layers: readonly string[] } {
  const { architecture = '', config = {}, os, rootfs } = parse(configShape, json, 'configuration')
  if (rootfs === undefined) throw refusal('it is another kind of artifact, and not the image of a container')
  const arch = archNamed(architecture)
  if (os !== 'linux' || arch === undefined)
    throw refusal(`it is for ${printable(`${os}/${architecture}`)}, and hosts run Linux on x86-64 or arm64`)
  if (/(?<!\\)(\\\\)*\\u0000/.test(JSON.stringify(config))) throw refusal('its configuration has a zero byte')
  const run = {
    arch,
    system: false,
    entrypoint: config.Entrypoint ?? [],
    command: config.Cmd ?? [],
    env: config.Env ?? [],
    user: config.User ?? '',
    workdir: config.WorkingDir ?? '',
    stopSignal: config.StopSignal ?? '',
    volumes: config.Volumes ?? [],
    ...(config.Healthcheck && { health: config.Healthcheck }),
  }
  return { run, layers: rootfs.diff_ids ?? [] }
}

export function checkArch(found: ContainerArch, wanted: ContainerArch = found): void {
  if (found !== wanted) throw refusal(`it is for ${found}, not for ${wanted}`)
}

function parse<T>(shape: Shape<T>, json: Buffer, what: string): T {
  try {
    // `null` is read as absent, because Go writes `null` for an empty list.
    return shape(
      JSON.parse(json.toString(), (_, value: unknown) => value ?? undefined),
      what,
    )
  } catch (error) {
    throw refusal(`its ${what} is damaged: ${printable((error as Error).message, 200)}`)
  }
}
