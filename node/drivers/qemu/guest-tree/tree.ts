/**
 * Builds a guest's tree of files from its mounts, and resolves paths in that tree as the guest does. A *gap* is a mount
 * point whose files cannot be shown.
 *
 * Invariant: a path that leads into a gap, also through a link, resolves to the gap and never to the files beneath it.
 *
 * A name in a guest need not be UTF-8, so all paths in this folder are strings with one character for each byte.
 */
import { posix } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { Filesystem } from './filesystems.ts'

export const bytesOf = (text: string): string => Buffer.from(text).toString('latin1')
export const textOf = (bytes: string): string => Buffer.from(bytes, 'latin1').toString()

export type Mountable =
  | { readonly kind: 'device'; readonly filesystem: Filesystem; readonly options: readonly string[] }
  | { readonly kind: 'bind' | 'rbind' | 'loop'; readonly path: string; readonly options?: readonly string[] }
  | { readonly kind: 'volume'; readonly slot: number; readonly subpath: string }
export type Source =
  | Mountable
  | { readonly kind: 'memory' }
  | { readonly kind: 'absent'; readonly why: string }

export type Mount = {
  readonly at: string
  /** The guest's name for the source, for messages. */
  readonly name: string
  readonly source: Source
  /** Whether the guest mounts it only on request, so that its state at the recovery point is unknown. */
  readonly isManual?: boolean
}

/** The mounted files. `mount` refuses a mount point whose path contains a link. */
export type Files = {
  entry(path: string): Promise<{ readonly type: string; readonly target: string } | undefined>
  names(folder: string): Promise<string[]>
  /** Returns whether the mount has succeeded. */
  mount(source: Mountable, at: string): Promise<boolean>
}

/**
 * What is known of the files at and below `at`. A `gap` makes an answer partial, and `memory` does not, because no
 * recovery point is meant to have those files. Files `in-doubt` are shown, but make an answer partial.
 */
export type Region = {
  readonly at: string
  readonly state: 'exact' | 'any-case' | 'gap' | 'memory' | 'in-doubt'
  /** Continues a sentence that begins with `at`. */
  readonly why?: string
}

/** A path without links, and the region that holds it. `type` is undefined if no file can be shown there. */
export type Found = { readonly path: string; readonly region: Region; readonly type: string | undefined }

/** The order of mounts is chosen anew after each mount, so the work grows with the square of their number. */
const MOUNTS_MAX = 128
/** The most names in a path, with those of its links. This also ends a loop of links. */
const STEPS_MAX = 128

export const isWithin = (path: string, folder: string): boolean =>
  folder === '/' || `${path}/`.startsWith(`${folder}/`)

export const isHidden = ({ state }: Region): boolean => state === 'gap' || state === 'memory'

const stateOf = (type: string): Region['state'] => (/^(ntfs|vfat|exfat)$/.test(type) ? 'any-case' : 'exact')

type Step = { readonly mount: Mount; readonly at: Found; readonly from: Found | undefined }

export class GuestTree {
  readonly #files: Files
  readonly #entries = new Map<string, Awaited<ReturnType<Files['entry']>>>()
  /** Parents come before the regions in them. */
  #regions: Region[]

  /** @param rootType The type of the file system that is already mounted at /. */
  constructor(files: Files, rootType: string) {
    this.#files = files
    this.#regions = [{ at: '/', state: stateOf(rootType) }]
  }

  regionsBelow(folder: string): Region[] {
    return this.#regions.filter(({ at }) => at !== folder && isWithin(at, folder))
  }

  /** Mounts in the order of systemd: each mount waits for those that hold its mount point or its source. */
  async mountAll(mounts: readonly Mount[]): Promise<void> {
    if (mounts.length > MOUNTS_MAX)
      throw new GodwitError({
        code: 'USAGE',
        why: `the guest has more than ${MOUNTS_MAX} mounts: name one file system with --filesystem`,
      })
    for (const pending = [...mounts]; pending.length > 0;) {
      const steps: Step[] = []
      for (const mount of pending) {
        const from = 'path' in mount.source ? await this.find(mount.source.path) : undefined
        steps.push({ mount, at: await this.find(mount.at), from })
      }
      // Mounts that wait for each other in a circle are made in the order of the guest's table.
      const ready = steps.findIndex((step) => !steps.some((other) => waitsFor(step, other)))
      const index = Math.max(0, ready)
      pending.splice(index, 1)
      await this.#mount(steps[index] as Step)
    }
  }

  async find(wanted: string): Promise<Found> {
    const rest = namesIn(wanted)
    let path = '/'
    let type: string | undefined = 'directory'
    for (let steps = 0; rest.length > 0 && type === 'directory' && steps < STEPS_MAX; steps++) {
      const folder = path
      path = await this.#spelled(folder, rest.shift() ?? '')
      const entry = isHidden(this.#regionOf(path)) ? undefined : await this.#entry(path)
      type = entry?.type
      if (entry?.type !== 'link') continue
      rest.unshift(...namesIn(entry.target))
      path = entry.target.startsWith('/') ? '/' : folder
      type = 'directory'
    }
    if (rest.length === 0) return { path, region: this.#regionOf(path), type }
    const whole = posix.join(path, ...rest.filter((name) => name !== '..'))
    return { path: whole, region: this.#regionOf(whole), type: undefined }
  }

  async #mount(step: Step): Promise<void> {
    const { at, from, mount } = step
    const { isManual = false, name, source } = mount
    const { path } = at
    if (path === '/') return
    if (source.kind === 'memory') return this.#cover({ at: path, state: 'memory', why: 'is in memory' })
    if (isManual && at.type === undefined) return
    if (isManual && (await this.#files.names(path)).length > 0) {
      const why = `is shown without ${name}, which the guest mounts only on request`
      this.#regions.splice(this.#regions.indexOf(at.region) + 1, 0, { at: path, state: 'in-doubt', why })
      return
    }
    const why = await this.#tryMount(source, step)
    if (why !== undefined)
      return this.#cover({ at: path, state: 'gap', why: `comes from ${name}, which ${why}` })
    const inner = from !== undefined && source.kind === 'rbind' ? this.regionsBelow(from.path) : []
    const state = source.kind === 'device' ? stateOf(source.filesystem.type) : 'exact'
    this.#cover({ state, ...from?.region, at: path })
    for (const each of inner)
      this.#regions.push({ ...each, at: posix.join(path, each.at.slice(from?.path.length)) })
  }

  /** Returns why the source is not mounted, or undefined if it is. */
  async #tryMount(
    source: Exclude<Source, { kind: 'memory' }>,
    { at, from }: Step,
  ): Promise<string | undefined> {
    if (source.kind === 'absent') return source.why
    if (from !== undefined && isHidden(from.region))
      return `cannot be read: ${from.region.at} ${from.region.why}`
    if (from !== undefined && from.type === undefined) return 'does not exist'
    if (isHidden(at.region) && at.region.at !== at.path) return `cannot be mounted below ${at.region.at}`
    const isMounted = await this.#files.mount({ ...source, ...(from && { path: from.path }) }, at.path)
    return isMounted ? undefined : 'could not be mounted'
  }

  /** Adds a region that hides all that was there before. */
  #cover(region: Region): void {
    this.#regions = [...this.#regions.filter(({ at }) => !isWithin(at, region.at)), region]
    for (const [path, entry] of this.#entries)
      if (entry === undefined || isWithin(path, region.at)) this.#entries.delete(path)
  }

  #regionOf(path: string): Region {
    return this.#regions.findLast(({ at }) => isWithin(path, at)) as Region
  }

  /** Returns the path of a name in a folder. ntfs-3g heeds the case of names, and Windows does not. */
  async #spelled(folder: string, name: string): Promise<string> {
    const path = posix.join(folder, name)
    if (this.#regionOf(folder).state !== 'any-case' || (await this.#entry(path)) !== undefined) return path
    const wanted = folded(name)
    const [only, other] = (await this.#files.names(folder)).filter((each) => folded(each) === wanted)
    return only === undefined || other !== undefined ? path : posix.join(folder, only)
  }

  async #entry(path: string): ReturnType<Files['entry']> {
    if (!this.#entries.has(path)) this.#entries.set(path, await this.#files.entry(path))
    return this.#entries.get(path)
  }
}

const waitsFor = ({ at, from }: Step, { at: { path } }: Step): boolean =>
  at.path !== path && (isWithin(at.path, path) || (from !== undefined && isWithin(from.path, path)))

/** No name can contain NUL, and guestfish would end at one. */
const namesIn = (path: string): string[] => path.split(/[/\0]/).filter((name) => name !== '' && name !== '.')

/** Unlike upper case, lower case keeps ß apart from ss, as NTFS does. It has two forms of sigma. */
const folded = (name: string): string => textOf(name).toLowerCase().replaceAll('ς', 'σ')
