/**
 * Decides what the mounts of a Compose file become:
 *
 *   a volume, or a folder of the host         a volume. Services that mount the same one, or a part of it, still share it
 *   a file, or a small read-only folder       text in the spec. What is large, binary or private is copied in later
 *   a read-only folder with an absolute path  stays a folder of the host, as does one that --host-folder names
 *
 * In a stack, every absolute path stays a folder of the host.
 *
 * Invariant: each mount is kept, or reported as left behind together with the consequence.
 */
import { SPEC_BYTES_MAX } from '../../../protocols/limits.ts'
import type { Mounted } from './compose-mounts.ts'
import type { Project, TextFile } from './compose-service.ts'
import { type Keys, nameFor } from './foreign-vm.ts'
import { takesNoMount } from '../containers/container-spec.ts'
import type { PrivateValues } from './compose-private.ts'

/** The most bytes of all inline files in one spec. The spec's other keys need the rest. */
export const TEXT_BYTES_MAX = SPEC_BYTES_MAX / 2

export type Volume = {
  readonly name: string
  readonly isSeeded: boolean
  readonly mounts: Mounted[]
  /** The size that its declaration has under `x-godwit`. */
  size?: string | undefined
}
/** A local file or folder that `vm cp` has to copy to the target of `mount`. */
export type Copy = {
  readonly mount: Mounted
  readonly from: string
  readonly isFolder: boolean
  readonly volume?: string | undefined
}

/** The host paths that a container cannot mount, each with the consequence for the container. */
const OF_THE_HOST: readonly (readonly [source: RegExp, consequence: string])[] = [
  [/(docker|podman|containerd)\.sock$/, 'there is no Docker to ask, so it sees and starts no containers'],
  [
    /^\/(dev|proc|sys|run|var\/(run|log)|lib)(\/|$)|^\/(etc)?$|\.sock$|\/\.X11/,
    'it does not see the system of its host',
  ],
]

/** Matches text that seems to hold a secret. Such a file stays out of the spec, which every peer may read. */
const LOOKS_PRIVATE =
  /PRIVATE KEY|:\/\/[^\s/@:]*:[^\s/@]*@|(requirepass|passw(or)?d|secret|token|[_-]pass|api[_-]?key)["']?[ \t]*(=>?|:|\s["']|(?<=requirepass) )\s*\S/i

export class Storage {
  readonly volumes = new Map<string, Volume>()
  readonly copies: Copy[] = []
  /** The paths of the host folders that are mounted, by folder name. */
  readonly hostFolders = new Map<string, string>()
  /** The services that mount their host's time zone. */
  readonly localTime = new Set<string>()
  /** The mounts of devices. */
  readonly devices: Mounted[] = []
  readonly #project: Project
  /** The mounts that do not become volumes. */
  readonly #others: (Mounted & { readonly keys?: Keys })[] = []

  constructor(project: Project, all: readonly Mounted[]) {
    this.#project = project
    const kept = all.filter((mount) => !this.#takesFromHost(mount) && this.#canHave(mount))
    const folders = kept.filter(
      (mount) => mount.type === 'bind' && (this.#isNamed(mount) || this.#isFolder(mount)),
    )
    // Writable mounts come first, because a volume is named after its first writer.
    for (const mount of kept.toSorted((a, b) => Number(a.isReadOnly) - Number(b.isReadOnly)))
      if (mount.type === 'volume') this.#addVolume(mount)
      else if (folders.includes(mount)) this.#addFolder(mount, folders)
      else this.#addFile(mount, kept)
  }

  /**
   * Returns `container.mounts` for a service.
   * @param room The part of TEXT_BYTES_MAX that is left in the service's spec.
   */
  mountsOf(
    key: string,
    room: { bytes: number },
    hasPassword: (text: string) => boolean,
    hidden?: PrivateValues,
  ): Keys[] {
    return this.#others
      .filter((mount) => mount.key === key)
      .flatMap((mount): Keys[] => {
        const { isReadOnly, item, keys, source, target: path, type } = mount
        const readOnly = isReadOnly || undefined
        if (keys !== undefined) return [{ path, ...keys, readOnly }]
        if (type === 'tmpfs') return [{ path, tmpfs: true }]
        const files = type === 'text' ? [{ name: '', text: source }] : this.#textsOf(mount)
        const bytes = Buffer.byteLength(JSON.stringify(files ?? ''))
        const isFolder = type === 'bind' && this.#isFolder(mount)
        const isPublic = files?.some(({ text }) => hasPassword(text) || LOOKS_PRIVATE.test(text)) === false
        const travels = isPublic && bytes <= room.bytes
        if (hidden && type === 'text' && (mount.isSecret || !travels))
          return [{ path, text: hidden.hide(source, true), readOnly }]
        if (travels) room.bytes -= bytes
        else if (type === 'text')
          this.#project.leave(item, `${path} is empty: its content is large or private`)
        const mounts = (files ?? [{ name: '', text: '' }]).map(({ isProgram, name, text }: TextFile) => {
          const target = name === '' ? path : `${path}/${name}`
          if (!travels && type === 'bind')
            this.#copy({ ...mount, target }, name === '' ? source : `${source}/${name}`)
          return { path: target, text: travels ? text : '', executable: isProgram || undefined, readOnly }
        })
        // A folder gets a tmpfs beneath its files, to hide what the image has at that path.
        return isFolder ? [{ path, tmpfs: true }, ...mounts] : mounts
      })
  }

  /** Handles the mounts of the host's time zone and devices, and a stack's absolute paths. Returns false for all others. */
  #takesFromHost(mount: Mounted): boolean {
    const { files, lacking, stack } = this.#project
    const { isReadOnly, item, key, source, target, type } = mount
    if (type !== 'bind' || !/^[/~]/.test(source) || /\.configs\.\d+$/.test(item.key)) return false
    const path = files.absolute(source)
    if (/^\/etc\/(localtime|timezone)$/.test(path)) {
      if (target !== path)
        this.#project.leave(item, `the host's time zone is at ${path}, and not at ${target}`)
      return Boolean(this.localTime.add(key))
    }
    if (/^\/dev\/(dri|net\/tun|serial\/.*\/|tty(ACM|USB))/.test(path)) return this.devices.push(mount) > 0
    if (
      stack === undefined ||
      takesNoMount(target) ||
      OF_THE_HOST[0]?.[0].test(path) ||
      isInside(path, '/dev')
    )
      return false
    const [offer] = stack.offers
      .filter((each) => each.kind === 'folder' && isInside(path, files.absolute(each.path)))
      .toSorted((a, b) => b.path.length - a.path.length)
    const folder = offer?.name ?? this.#nameOf(path, isReadOnly)
    if (offer === undefined) lacking.push({ key: 'folders', name: folder, path, item })
    const subpath = offer && path.slice(files.absolute(offer.path).length).replace(/^\//, '')
    this.#others.push({ ...mount, keys: { folder, subpath: subpath || undefined } })
    return true
  }

  #isNamed({ source }: Mounted): boolean {
    const { files, hostFolders } = this.#project
    return hostFolders.some((folder) => isInside(files.absolute(source), folder))
  }

  #canHave(mount: Mounted): boolean {
    const { item, source, target, type } = mount
    const path = type === 'bind' && !this.#isNamed(mount) ? this.#project.files.absolute(source) : ''
    const [, consequence] = OF_THE_HOST.find(([pattern]) => pattern.test(path)) ?? []
    if (consequence !== undefined) this.#project.leave(item, `${source} is not mounted: ${consequence}`)
    else if (takesNoMount(target)) this.#project.leave(item, `nothing can be mounted at ${target}`)
    else return true
    return false
  }

  /**
   * Whether the source of a bind mount is a folder. A missing source is judged by its name: Docker would create a
   * folder, but the import may run on another machine than the services did.
   */
  #isFolder({ item, source, target }: Mounted): boolean {
    const kind = this.#project.files.kindOf(source)
    if (kind !== undefined) return kind === 'folder'
    const hasEnding = (path: string): boolean => /[^/]\.[a-z][a-z\d]{1,9}$|\/\.env$/i.test(path)
    return !/\.(configs|secrets)\.\d+$/.test(item.key) && !(hasEnding(source) && hasEnding(target))
  }

  #textsOf({ isSecret, source }: Mounted): TextFile[] | undefined {
    const files = isSecret ? undefined : this.#project.files.textsAt(source, TEXT_BYTES_MAX)
    return files?.length && !files.some(({ text }) => LOOKS_PRIVATE.test(text)) ? files : undefined
  }

  #addVolume(mount: Mounted): void {
    const { mention, name, root } = this.#project
    const { isUnseeded, item, source, target } = mount
    const declared = source === '' ? undefined : root.at('volumes').member(source)
    const isExternal = declared?.at('external').kind === 'text' && declared.at('external').isOn()
    const own = declared?.at('name').text() ?? (isExternal ? source : undefined)
    // An anonymous volume is named after the service that declared it. The path of the mount's key in the Compose file
    // names that service, also for `volumes_from`.
    const volume = own ?? `${name}-${declared ? source : `${item.key.split('.')[1]}-${target}`}`
    if (!this.#mount(nameFor(volume), !isUnseeded, mount) || declared === undefined) return
    mention(
      item,
      `the files that the volume ${source} has in Docker: godwit vm cp --archive copies them to ${target}`,
    )
    Object.assign(this.volumes.get(nameFor(volume)) ?? {}, { size: declared.at('x-godwit.size').text() })
  }

  #addFolder(mount: Mounted, folders: readonly Mounted[]): void {
    const { files, hostFolders, name } = this.#project
    const pathOf = ({ source }: Mounted): string => files.absolute(source)
    const path = pathOf(mount)
    const [top = path] = [...folders.map(pathOf), ...hostFolders]
      .filter((other) => isInside(path, other))
      .toSorted((a, b) => a.length - b.length)
    const subpath = path.slice(top.length + 1) || undefined
    const users = folders.filter((other) => isInside(pathOf(other), top))
    const isReadOnly = users.every((other) => other.isReadOnly)
    const isNamed = users.some((other) => this.#isNamed(other))
    if (!isNamed && isReadOnly && this.#textsOf(mount)) return void this.#others.push(mount)
    if (isNamed || (isReadOnly && /^[/~]/.test(mount.source)))
      return void this.#others.push({ ...mount, keys: { folder: this.#nameOf(top, isReadOnly), subpath } })
    const whole = users.filter((other) => pathOf(other) === top)
    const first = whole.find((other) => !other.isReadOnly) ?? whole[0] ?? mount
    const volume = nameFor(`${name}-${first.key}-${first.target}`)
    if (this.#mount(volume, false, { ...mount, subpath })) this.#copy(first, first.source, volume)
  }

  #addFile(mount: Mounted, all: readonly Mounted[]): void {
    const { files, leave } = this.#project
    this.#others.push(mount)
    if (mount.type !== 'bind') return
    const path = files.absolute(mount.source)
    const writer = all.find(
      ({ isReadOnly, key, source, type }) =>
        type === 'bind' && key !== mount.key && !isReadOnly && isInside(path, files.absolute(source)),
    )
    if (writer !== undefined)
      leave(
        mount.item,
        `${mount.source} is no longer shared: it does not see what ${writer.key} writes there`,
      )
  }

  /** @returns Whether the volume is new. */
  #mount(name: string, isSeeded: boolean, mount: Mounted): boolean {
    const known = this.volumes.get(name)
    this.volumes.set(name, known ?? { name, isSeeded, mounts: [] })
    this.volumes.get(name)?.mounts.push(mount)
    return known === undefined
  }

  /** @param volume Given for a folder. */
  #copy(mount: Mounted, source: string, volume?: string): void {
    const { files, mention } = this.#project
    if (files.kindOf(source) !== undefined)
      this.copies.push({ mount, from: files.absolute(source), isFolder: volume !== undefined, volume })
    else mention(mount.item, `${source} is not here, so ${mount.target} is empty until godwit vm cp fills it`)
  }

  #nameOf(path: string, isReadOnly: boolean): string {
    const value = isReadOnly ? `${path}:ro` : path
    const stem = nameFor(path.split('/').at(-1) ?? '').slice(0, 28) || 'folder'
    for (let count = 1; ; count++) {
      const name = nameFor(count === 1 ? stem : `${stem}-${count}`)
      if ((this.hostFolders.get(name) ?? value) !== value) continue
      this.hostFolders.set(name, value)
      return name
    }
  }
}

const isInside = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(folder.replace(/\/?$/, '/'))
