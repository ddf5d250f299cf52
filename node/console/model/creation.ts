/** Turns the form for a new VM into the commands that create and protect it. */
import { namesIn, type Order, textsOf, type Values } from './orders.ts'

export const SOURCES = {
  catalog: 'Catalog',
  image: 'Image',
  iso: 'ISO file',
  container: 'Container',
}
export type Source = keyof typeof SOURCES

const COMMON =
  'host pool project volume health tag service device require prefer apart together autostart start'
const OF_QEMU = `firmware tpm secure-boot cpu-model bus:1 watchdog ${COMMON}`
const FROM_IMAGE = { source: 'image', disk: 'disk-size:1', inside: 'ssh-key', more: `os ${OF_QEMU}` }

/** The fields that depend on the source, by the step of the form that shows them. */
export const FIELDS: Readonly<Record<Source, typeof FROM_IMAGE>> = {
  catalog: FROM_IMAGE,
  image: FROM_IMAGE,
  iso: { source: 'cdrom', disk: 'disk:1', inside: 'os', more: OF_QEMU },
  container: {
    source: 'image',
    disk: 'disk-size',
    inside: 'env',
    more: `isolation entrypoint user workdir ${COMMON}`,
  },
}

export type Draft = {
  readonly source: Source
  /** The values of all fields, also of those that the chosen source does not show. */
  readonly values: Values
  readonly hasPoints?: boolean
  readonly hasStandby?: boolean
  /** The site that holds a replica. */
  readonly replica?: string | undefined
  /** The repository that gets a nightly backup. */
  readonly repository?: string | undefined
}

export function ordersFor({
  hasPoints,
  hasStandby,
  replica,
  repository,
  source,
  values,
}: Draft): [Order, ...Order[]] {
  const names = namesIn(`name site cpus memory nic forward ${Object.values(FIELDS[source]).join(' ')}`)
  const [site = ''] = textsOf(values['site'])
  const vm = [site, ...textsOf(values['name'])].join('/')
  const orders: [Order, ...Order[]] = [
    {
      command: source === 'container' ? 'run' : 'vm create',
      values: Object.fromEntries(names.map((name) => [name, values[name]])),
    },
  ]
  const rule = {
    ...(hasPoints && { every: '1h' }),
    ...(hasStandby && { rpo: '0', detach: true }),
    ...(replica && replica !== site && { replica }),
  }
  if (Object.keys(rule).length > 0) orders.push({ command: 'vm protect', values: { vm, ...rule } })
  if (repository)
    orders.push({ command: 'vm backup', values: { vm, to: repository, every: '1d', at: '02:30' } })
  return orders
}
