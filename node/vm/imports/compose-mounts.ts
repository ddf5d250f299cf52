/**
 * Collects the mounts of a Compose service from all keys that mount something. compose-storage.ts decides how each
 * mount is imported.
 */
import type { Project } from './compose-service.ts'
import type { Value } from './compose-value.ts'

export type Mounted = {
  /** The key of the mount's service in the Compose file. */
  readonly key: string
  readonly item: Value
  /** The kind of mount. With `text`, `source` is the content of a file. */
  readonly type: 'bind' | 'text' | 'tmpfs' | 'volume'
  /** A path as it was written, or the name of a volume. It is empty for an anonymous volume. */
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
  readonly subpath?: string | undefined
  readonly isUnseeded?: boolean
  readonly isSecret?: boolean
}

/**
 * Returns the mounts that a service declares itself.
 * @param asVariables The secrets that the service gets as variables instead of files.
 */
export function mountedBy(
  project: Project,
  key: string,
  service: Value,
  asVariables: ReadonlySet<Value>,
): Mounted[] {
  const tmpfs = (item: Value): Mounted => {
    const [target = ''] = (item.text() ?? '').split(':')
    return { key, item, type: 'tmpfs', source: '', target, isReadOnly: false }
  }
  const files = (kind: 'configs' | 'secrets'): Mounted[] =>
    service
      .at(kind)
      .items()
      .flatMap((item) => (asVariables.has(item) ? [] : (fileIn(project, key, item, kind) ?? [])))
  return [
    ...service
      .at('volumes')
      .items()
      .flatMap((item) => volumeIn(project, key, item) ?? []),
    ...service.at('tmpfs').items().map(tmpfs),
    ...files('configs'),
    ...files('secrets'),
  ].map((mount) => ({ ...mount, target: mount.target.replaceAll(/\/+/g, '/').replace(/(?<=.)\/$/, '') }))
}

/**
 * Returns a service's mounts, including those from `volumes_from`. At the same path the service's own mount wins, and
 * otherwise the later mount.
 */
export function withInherited(
  { leave }: Project,
  key: string,
  service: Value,
  all: ReadonlyMap<string, readonly Mounted[]>,
): Mounted[] {
  const inherited = service
    .at('volumes_from')
    .items()
    .flatMap((item) => {
      const [from = '', mode] = (item.text() ?? '').split(':')
      const mounts = all.get(from) ?? leave(item, `the mounts of ${from}, which is no service of this file`)
      return (mounts ?? []).map((mount) => ({ ...mount, key, isReadOnly: mode === 'ro' || mount.isReadOnly }))
    })
  return [...new Map([...inherited, ...(all.get(key) ?? [])].map((mount) => [mount.target, mount])).values()]
}

const ON_THE_HOST = 'it becomes a new volume on the host, without the files of that share'

function volumeIn({ leave, root }: Project, key: string, item: Value): Mounted | undefined {
  const { type, ...rest } = item.kind === 'map' ? longForm(item) : shortForm(item)
  if (type !== 'bind' && type !== 'tmpfs' && type !== 'volume')
    return leave(item, `nothing is mounted at ${rest.target}`)
  const declared =
    type === 'volume' && rest.source !== '' ? root.at('volumes').member(rest.source) : undefined
  const isFolder = declared?.at('driver_opts.o').text()?.split(',').includes('bind') === true
  declared?.at('labels')
  if ((declared?.at('driver').text() ?? 'local') !== 'local')
    leave(declared?.at('driver') ?? item, ON_THE_HOST)
  if (!isFolder && declared?.at('driver_opts.device').text()) {
    declared.at('driver_opts').entries()
    leave(declared.at('driver_opts'), ON_THE_HOST)
  }
  if (!isFolder) return { key, item, type, ...rest }
  declared?.at('driver_opts').entries()
  return { key, item, ...rest, type: 'bind', source: declared?.at('driver_opts.device').text() ?? '' }
}

type Written = Omit<Mounted, 'item' | 'key' | 'type'> & { readonly type: string }

function longForm(item: Value): Written {
  const [type = 'volume', source = '', target = ''] = ['type', 'source', 'target'].map((key) =>
    item.at(key).text(),
  )
  item.at('bind')
  return {
    type,
    source,
    target,
    isReadOnly: item.at('read_only').isOn(),
    subpath: item.at('volume.subpath').text(),
    isUnseeded: item.at('volume.nocopy').isOn(),
  }
}

function shortForm(item: Value): Written {
  const [, source = '', target = '', options = ''] =
    /^(?:((?:[a-z]:[/\\])?[^:]*):)?(\/[^:]*)(?::([\w,]+))?$/i.exec(item.text() ?? '') ??
    item.fail('write NAME:/PATH')
  const has = (option: string): boolean => options.split(',').includes(option)
  const type = /^[.~]|[/\\]/.test(source) ? 'bind' : 'volume'
  return { type, source, target, isReadOnly: has('ro'), isUnseeded: has('nocopy') }
}

function fileIn(
  { files, leave, root, stack, variables }: Project,
  key: string,
  item: Value,
  kind: 'configs' | 'secrets',
): Mounted | undefined {
  const [name = '', written = name] =
    item.kind === 'map' ? [item.at('source').text(), item.at('target').text()] : item.texts()
  const isSecret = kind === 'secrets'
  const target = written.startsWith('/') ? written : `${isSecret ? '/run/secrets' : ''}/${written}`
  const declared = root.at(kind).member(name)
  const [file, content, variable] = ['file', 'content', 'environment'].map((key) => declared.at(key).text())
  if (stack && isSecret && file !== undefined && files.kindOf(file) !== 'file')
    item.fail(`there is no file ${file}`)
  // A stack's secret is a part of its user data, so that a new value updates the container.
  const value =
    isSecret && file !== undefined ? stack && files.read(file) : variable && stack && variables.get(variable)
  if (value !== undefined)
    return { key, item, type: 'text', source: value, target, isReadOnly: true, isSecret: true }
  if (stack && declared.at('content').hasVariable())
    return { key, item, type: 'text', source: content ?? '', target, isReadOnly: true, isSecret: true }
  const source = file ?? content
  if (source === undefined)
    return leave(item, `${target} is missing: only a \`file\` or \`content\` is passed in`)
  return { key, item, type: file === undefined ? 'text' : 'bind', source, target, isReadOnly: true, isSecret }
}
