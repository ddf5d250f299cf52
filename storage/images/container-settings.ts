/**
 * What the image of a container says about how to run it. The image is EROFS, filled up to whole MiB; its last SETTINGS_BYTES hold
 * the settings as JSON, followed by zeros, so that a host reads them without a mount. Pure.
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

/** What a catalog says of such an image. */
export const containerImage = record({
  arch: oneOf(...CONTAINER_ARCHS),
  /** Made from a root file system: it boots its own init. */
  system: optional(boolean),
  /** Of what it was made from. Not in the settings, so that a registry and an archive give the same image. */
  digest: optional(matching(DIGEST, 'a digest')),
})
export type ContainerImage = Of<typeof containerImage>

const word = text(SETTINGS_BYTES, 0)
const words = list(word, SETTINGS_BYTES)
const ID_MAX = 2 ** 32 - 2
const id = integer(0, ID_MAX)

/** The number of a user or a group. */
export const idOf = (typed: string): number | undefined =>
  /^\d+$/.test(typed) && Number(typed) <= ID_MAX ? Number(typed) : undefined

const settingsShape = record({
  godwitContainer: integer(1, 1),
  arch: oneOf(...CONTAINER_ARCHS),
  system: boolean,
  entrypoint: words,
  command: words,
  /** `NAME=value` */
  env: words,
  /** These three are empty when the image does not say. */
  user: word,
  workdir: word,
  stopSignal: word,
  /** Folders in which the image expects volumes. */
  volumes: words,
  /** From its /etc/passwd and /etc/group. */
  users: list(record({ name: word, uid: id, gid: id, home: word }), SETTINGS_BYTES),
  groups: list(record({ name: word, gid: id, members: words }), SETTINGS_BYTES),
})
export type ContainerSettings = Of<typeof settingsShape>

/** Undefined if they do not fit. */
export function encodeSettings(settings: ContainerSettings): Buffer | undefined {
  const json = Buffer.from(JSON.stringify(settings))
  return json.length < SETTINGS_BYTES ? Buffer.concat([json], SETTINGS_BYTES) : undefined
}

/** Undefined if there are none. @param last The last SETTINGS_BYTES of an image */
export function decodeSettings(last: Buffer): ContainerSettings | undefined {
  try {
    return settingsShape(JSON.parse(last.toString('utf8', 0, last.indexOf(0))), 'settings')
  } catch {
    return undefined
  }
}
