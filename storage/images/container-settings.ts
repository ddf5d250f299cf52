/**
 * Encodes the settings that say how to run a container's image. The image is EROFS, padded to whole MiB; its last
 * SETTINGS_BYTES hold the settings as JSON, followed by zeros, so that a host reads them without a mount. This file is
 * pure.
 *
 * Any file can end like this. Only `container` in a site's catalog says that a peer has made the file system.
 */
import {
  boolean,
  integer,
  list,
  matching,
  type Of,
  oneOf,
  optional,
  record,
  text,
} from '../../protocols/shape.ts'

export const SETTINGS_BYTES = 64 * 1024

export const CONTAINER_ARCHS = ['x86-64', 'arm64'] as const
export type ContainerArch = (typeof CONTAINER_ARCHS)[number]

export const DIGEST = /^sha256:[0-9a-f]{64}$/

/** The metadata of a container's image in a site's catalog. */
export const containerImage = record({
  arch: oneOf(...CONTAINER_ARCHS),
  /** Whether the image was made from a root file system that boots its own init. */
  system: optional(boolean),
  /** The digest of the image's source. It is not in the settings, so that a registry and an archive give the same image. */
  digest: optional(matching(DIGEST, 'a digest')),
})
export type ContainerImage = Of<typeof containerImage>

const word = text(SETTINGS_BYTES, 0)
const words = list(word, SETTINGS_BYTES)
const ID_MAX = 2 ** 32 - 2
const id = integer(0, ID_MAX)

/** Parses the numeric id of a user or a group. Returns `undefined` if the text is not a valid id. */
export const idOf = (typed: string): number | undefined =>
  /^\d+$/.test(typed) && Number(typed) <= ID_MAX ? Number(typed) : undefined

/** An image's HEALTHCHECK. `test` is as in a Compose file, and 0 stands for Docker's default. */
const imageHealth = record({
  test: words,
  intervalSeconds: id,
  timeoutSeconds: id,
  startSeconds: id,
  retries: id,
})
export type ImageHealth = Of<typeof imageHealth>

const settingsShape = record({
  godwitContainer: integer(1, 1),
  arch: oneOf(...CONTAINER_ARCHS),
  system: boolean,
  entrypoint: words,
  command: words,
  /** The environment variables, each as `NAME=value`. */
  env: words,
  /** `user`, `workdir` and `stopSignal` are empty if the image does not specify them. */
  user: word,
  workdir: word,
  stopSignal: word,
  /** Folders in which the image expects volumes. */
  volumes: words,
  health: optional(imageHealth),
  /** The accounts from the image's /etc/passwd and /etc/group. */
  users: list(record({ name: word, uid: id, gid: id, home: word }), SETTINGS_BYTES),
  groups: list(record({ name: word, gid: id, members: words }), SETTINGS_BYTES),
})
export type ContainerSettings = Of<typeof settingsShape>

/** Encodes the settings, padded to SETTINGS_BYTES. Returns `undefined` if they do not fit. */
export function encodeSettings(settings: ContainerSettings): Buffer | undefined {
  const json = Buffer.from(JSON.stringify(settings))
  return json.length < SETTINGS_BYTES ? Buffer.concat([json], SETTINGS_BYTES) : undefined
}

/** Decodes the settings from the last SETTINGS_BYTES of an image. Returns `undefined` if the image has none. */
export function decodeSettings(last: Buffer): ContainerSettings | undefined {
  try {
    return settingsShape(JSON.parse(last.toString('utf8', 0, last.indexOf(0))), 'settings')
  } catch {
    return undefined
  }
}
