/**
 * Decides which tar archives hold a container, and which entries they may have. This file is pure.
 *
 * umoci and tar keep every file inside their target folder by themselves, but they do so by changing or skipping the
 * offending entry. These rules refuse such an archive before either program runs.
 */
import { CONTAINER_BYTES_MAX, CONTAINER_FILES_MAX, CONTAINER_PATH_BYTES_MAX } from '../../protocols/limits.ts'
import type { TarHeader } from './tar-header.ts'

export const stepsOf = (path: string): string[] =>
  path.split('/').filter((step) => step !== '' && step !== '.')

const OF_AN_IMAGE = /^(oci-layout|blobs\/sha256|[0-9a-f]{64}(\.tar|\.json)?|sha256:[0-9a-f]{64}|rootfs)(\/|$)/
const OF_A_SYSTEM = /^(s?bin|boot|dev|etc|lib|lib64|proc|run|sys|usr|var)(\/|$)/
/**
 * Files in these folders do not count as disks, because boot code, firmware and caches have names like those of disk
 * images.
 */
const NOT_A_DISK = /^(boot|etc|lib|rootfs|usr|var\/cache)\//

/** Returns whether an archive holds a container, judging by its `first` entries. */
export function holdsContainer(
  first: readonly { readonly name: string; readonly isDisk: boolean }[],
): boolean {
  const entries = first.map(({ isDisk, name }) => ({ isDisk, path: stepsOf(name).join('/') }))
  return (
    entries.some(({ path }) => OF_AN_IMAGE.test(path) || OF_A_SYSTEM.test(path)) &&
    !entries.some(({ isDisk, path }) => isDisk && !NOT_A_DISK.test(path))
  )
}

export const isSquashfs = (head: Buffer): boolean => head.toString('latin1', 0, 4) === 'hsqs'

/**
 * The sparse login logs, and the size to which they are truncated. They have a record for each user id, and reach 300
 * GB with the ids of a directory service.
 */
export const LOGIN_RECORDS = { path: /(^|\/)var\/log\/(last|fail|tally)log$/, bytesMax: 16 * 1024 ** 2 }

export const isUnusualDevice = ({ device, type }: TarHeader): boolean =>
  type === BLOCK_DEVICE || (type === CHARACTER_DEVICE && !USUAL_DEVICE.test(device))

const [HARD_LINK, SYMLINK, CHARACTER_DEVICE, BLOCK_DEVICE] = '1234'
const WITH_CONTENT = '07S'
const WITHOUT_CONTENT = '123456'
/**
 * The major:minor numbers of the allowed character devices: null, zero, full, random, urandom, terminals, tun, fuse,
 * and the whiteout of overlayfs.
 */
const USUAL_DEVICE = /^(1:[35789]|4:\d+|5:[012]|10:(200|229)|0:0)$/
/** The most symbolic links that are followed in one path, as in Linux. */
export const LINKS_FOLLOWED_MAX = 40
/** The limit on the total text of all symbolic links, which are kept in memory. */
const LINK_TEXT_MAX = 32 * 1024 ** 2

export const TOO_LARGE = `it has more than ${CONTAINER_BYTES_MAX / 1024 ** 3} GiB, the limit for the image of a container`

/** Checks the entries of an archive, or of all layers of an image, in their order. */
export class EntryCheck {
  /** The total size of all files so far, including their holes. */
  bytes = 0
  #count = 0
  /** The number of the current layer, or 0 in an archive that is not a layer. */
  #layer = 0
  readonly #links = new Map<string, { readonly target: string; readonly layer: number }>()
  #linkText = 0

  beginLayer(): void {
    this.#layer++
  }

  /** Checks the next entry. Returns why the archive is refused, or `undefined` if the entry is acceptable. */
  fault(entry: TarHeader): string | undefined {
    const isCut = this.#layer === 0 && LOGIN_RECORDS.path.test(this.#placeOf(entry.name)?.join('/') ?? '')
    this.bytes += isCut ? Math.min(entry.bytes, LOGIN_RECORDS.bytesMax) : entry.bytes
    if (this.bytes > CONTAINER_BYTES_MAX) return `with ${quoted(entry.name)} ${TOO_LARGE}`
    if (++this.#count > CONTAINER_FILES_MAX) return `it has more than ${CONTAINER_FILES_MAX} files`
    if (this.#linkText > LINK_TEXT_MAX) return `its symbolic links have more than ${LINK_TEXT_MAX} characters`
    // In an image's layer an unusual device node is refused, because replacing it as checked-tar.ts does would change
    // the layer's digest.
    if (this.#layer > 0 && isUnusualDevice(entry))
      return `${quoted(entry.name)} is a device (${entry.device}) that a container may not have`
    const why = typeFault(entry) ?? this.#placeFault(entry)
    return why && `${quoted(entry.name)} ${why}`
  }

  #placeFault({ link, name, type }: TarHeader): string | undefined {
    if (Math.max(name.length, link.length) > CONTAINER_PATH_BYTES_MAX) return TOO_LONG
    const steps = this.#placeOf(name)
    if (steps === undefined) return 'leaves the archive'
    const path = steps.join('/')
    if (Buffer.byteLength(path) > CONTAINER_PATH_BYTES_MAX) return TOO_LONG
    if (path === '' && type !== '5') return 'replaces the root folder'
    let target = type === SYMLINK ? link : undefined
    if (type === HARD_LINK) {
      const other = this.#placeOf(link)
      if (other === undefined) return `is a link to ${quoted(link)}, which leaves the archive`
      target = this.#links.get(other.join('/'))?.target
    }
    this.#links.delete(this.#layer > 0 ? path.replace(/(^|\/)\.wh\.(?=[^/]*$)/, '$1') : path)
    if (target === undefined) return undefined
    this.#links.set(path, { target, layer: this.#layer })
    this.#linkText += path.length + target.length
    return undefined
  }

  /**
   * Resolves a name to its path components, following symbolic links among its parent folders. Returns `undefined` if
   * it leads out of the tree.
   */
  #placeOf(name: string): string[] | undefined {
    const rest = stepsOf(name)
    // A leading slash is allowed in layers, because some image builders add it to each name, and all runtimes drop it.
    if (rest.includes('..') || rest.includes('.wh...') || (name.startsWith('/') && this.#layer === 0))
      return undefined
    const place: string[] = []
    let followed = 0
    for (let step = rest.shift(); step !== undefined; step = rest.shift()) {
      if (step === '..') {
        if (place.pop() === undefined) return undefined
        continue
      }
      place.push(step)
      const link = rest.length > 0 ? this.#links.get(place.join('/')) : undefined
      if (link === undefined) continue
      const isAbsolute = link.target.startsWith('/')
      // An absolute link is followed only if it comes from an earlier layer, as when a layer writes to /var/run of its
      // base. No honest archive of a folder writes through a link of its own.
      if (++followed > LINKS_FOLLOWED_MAX || (isAbsolute && link.layer === this.#layer)) return undefined
      place.length = isAbsolute ? 0 : place.length - 1
      rest.unshift(...stepsOf(link.target))
      if (place.length + rest.length > CONTAINER_PATH_BYTES_MAX / 2) return undefined
    }
    return place
  }
}

const TOO_LONG = `has a path of more than ${CONTAINER_PATH_BYTES_MAX} bytes`

function typeFault({ bytes, map, type }: TarHeader & { readonly map?: unknown }): string | undefined {
  // An entry without content must have size 0, because tar programs otherwise disagree on where the next header is.
  const isKnown =
    WITH_CONTENT.includes(type) || (WITHOUT_CONTENT.includes(type) && bytes === 0 && map === undefined)
  return isKnown ? undefined : 'is no file, folder or link'
}

/** Truncates text from an archive or a registry, and replaces its control characters, so that it is safe to print. */
export const printable = (text: string, lengthMax = 100): string =>
  text.slice(0, lengthMax).replaceAll(/\p{C}/gu, '?')

const quoted = (name: string): string => `"${printable(name)}"`
