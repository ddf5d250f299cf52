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

function volumeIn({ leave, root }: Project, key: string, item: Value): Mounted | undefined {
  const { type, ...rest } = item.kind === 'map' ? longForm(item) : shortForm(item)
  if (type !== 'bind' && type !== 'tmpfs' && type !== 'volume')
    return leave(item, `nothing is mounted at ${rest.target}`)
  const declared =
    type === 'volume' && rest.source !== '' ? root.at('volumes').member(rest.source) : undefined
  const isFolder = declared?.at('driver_opts.o').text()?.split(',').includes('bind') === true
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
  { leave, root }: Project,
  key: string,
  item: Value,
  kind: 'configs' | 'secrets',
): Mounted | undefined {
  const [name = '', written = name] =
    item.kind === 'map' ? [item.at('source').text(), item.at('target').text()] : item.texts()
  const isSecret = kind === 'secrets'
  const target = written.startsWith('/') ? written : `${isSecret ? '/run/secrets' : ''}/${written}`
  const [file, content] = ['file', 'content'].map((key) => root.at(kind).member(name).at(key).text())
  const source = file ?? content
  if (source === undefined)
    return leave(item, `${target} is missing: only a \`file\` or \`content\` is passed in`)
  return { key, item, type: file === undefined ? 'text' : 'bind', source, target, isReadOnly: true, isSecret }
}
