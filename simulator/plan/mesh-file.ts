/**
 * The schema of mesh.yaml, in which operators describe a network. docs/reference/network-file.md prints its table from
 * here: `description` is what a key means, `as` how its value is written, and `otherwise` its default.
 */
import { z } from 'zod'
import { DEFAULT_RPO } from '../../node/vm/protection/protection.ts'
import { NAME_LENGTH_MAX } from '../../protocols/limits.ts'
import { TEXT_LENGTH_MAX } from '../../node/base/typed-table.ts'
import {
  parseDuration,
  parseMbit,
  parseMiB,
  parseRates,
  parseRoundTrip,
  parseShare,
  type Quantity,
} from './units.ts'
import { parseHours } from '../../protocols/rate/schedule.ts'

/**
 * The most sites in a plan. With more sites, no person would read the round trips of all pairs, and a run would take
 * hours.
 */
export const SITES_MAX = 256
/** The most peers in a plan. Each simulated peer takes megabytes of memory, and CPU time for its messages. */
export const PEERS_MAX = 1_024
/** The limit on the peers of one site, the VMs of one row, and the repetitions of an event. */
export const COUNT_MAX = 256
const ENTRIES_MAX = 1_024

/** Returns the metadata of a key for the table in the reference manual. */
const about = (description: string, as = 'text', otherwise = '') => ({ description, as, otherwise })

/** A number with its unit. */
const written = z.string().max(TEXT_LENGTH_MAX)

const quantity = (parse: (text: string) => Quantity) =>
  written.transform((text, context) => {
    const read = parse(text)
    if ('value' in read) return read.value
    context.addIssue(`${text.trim().slice(0, 40)} ${read.why}`)
    return z.NEVER
  })

const rates = written.transform((text, context) => {
  const { down, up } = parseRates(text)
  if ('value' in down && 'value' in up) return { down: down.value, up: up.value }
  context.addIssue(`${text.trim().slice(0, 40)} must be a rate: 100 Mbit/s, or 50/10 Mbit/s for down and up`)
  return z.NEVER
})

const name = z.string().min(1).max(NAME_LENGTH_MAX)
/** A list of names. A single name, or names separated by commas, need no brackets. */
const names = z.preprocess(
  (value) => (typeof value === 'string' ? value.split(',').map((each) => each.trim()) : value),
  z.array(name).min(1).max(ENTRIES_MAX),
)
const count = z.int().min(1).max(COUNT_MAX)
/** Lets the file name of a CSV table stand in place of a list. */
const orTable = <S extends z.ZodType>(schema: S) =>
  z.preprocess((value) => (typeof value === 'string' ? [{ csv: value }] : value), schema)
/** A boolean that also accepts `yes` and `no`, as the peer's configuration does. YAML 1.2 reads those words as text. */
const boolean = z.preprocess(
  (value) => (value === 'yes' ? true : value === 'no' ? false : value),
  z.boolean(),
)

/** The settings of a site, which may appear in its row, in a column of a table, or in `defaults`. */
const siteValues = {
  area: name
    .optional()
    .meta(
      about(
        'name for a group of sites, to which other keys can refer',
        'text',
        '`name` of a row with `count`',
      ),
    ),
  peers: count.optional().meta(about('hosts that run Godwit', 'number', '1')),
  rate: rates
    .optional()
    .meta(
      about(
        'what the site can receive and send; with a slash, down and up',
        '`1 Gbit/s`, `50/10 Mbit/s`',
        '100 Mbit/s',
      ),
    ),
  down: quantity(parseMbit)
    .optional()
    .meta(about('what it can receive', '`50 Mbit/s`', '`rate`')),
  up: quantity(parseMbit)
    .optional()
    .meta(about('what it can send', '`10 Mbit/s`', '`rate`')),
  ping: quantity(parseRoundTrip)
    .optional()
    .meta(about('round trip to the middle of your network: headquarters, or the provider', '`24 ms`')),
  loss: quantity(parseShare)
    .optional()
    .meta(about('packets that its line loses', '`0.2 %`', '0.1 %')),
  line: name
    .optional()
    .meta(
      about(
        'line that it shares with others, such as that of a provider; without it the site reaches no other',
      ),
    ),
  cpus: count.optional().meta(about('CPUs of each host', 'number', '4')),
  memory: quantity(parseMiB)
    .optional()
    .meta(about('memory of each host', '`16 GiB`', '16 GiB')),
  metered: boolean
    .optional()
    .meta(
      about('its line is paid by the byte, as `metered` in the configuration', '`true`, `false`', '`false`'),
    ),
  witness: z
    .preprocess((value) => (typeof value === 'boolean' ? `${value}` : value), name)
    .optional()
    .meta(
      about(
        'third vote for two hosts: a small machine on its LAN, or a peer of the site that you name',
        '`lan`, `hq`',
        'none',
      ),
    ),
}

const csv = z.string().min(1)

const siteRow = z.strictObject({
  name: name.optional().meta(about('name of the site')),
  count: count
    .optional()
    .meta(about('so many sites like it: `name: shop` makes shop-1, shop-2, …', 'number', '1')),
  names: names
    .optional()
    .meta(
      about(
        'instead of `name`: several sites that have the other values of this row in common',
        '`[kiel, husum]`',
      ),
    ),
  csv: csv
    .optional()
    .meta(
      about(
        'instead of `name`: a table of sites; other values of this row hold for its empty cells',
        'file name',
      ),
    ),
  ...siteValues,
})

/** An entry of `sites`, which may also be just a name. */
const site = z.preprocess((value) => (typeof value === 'string' ? { name: value } : value), siteRow)

const link = z.strictObject({
  between: names
    .optional()
    .meta(about('two sites or areas; one area for its sites among themselves', '`[hq, shops]`')),
  roundTrip: quantity(parseRoundTrip).optional().meta(about('as ping shows it', '`24 ms`')),
  loss: quantity(parseShare)
    .optional()
    .meta(about('packets that are lost', '`0.2 %`', 'that of both sites')),
  csv: csv.optional().meta(about('instead of `between`: a table of measured round trips', 'file name')),
})

const line = z.strictObject({
  name: name.meta(about('name of the line')),
  sites: names
    .optional()
    .meta(
      about(
        'sites and areas that are cut off from all others when it fails',
        '`[north, kiel]`',
        'those with this `line`',
      ),
    ),
  alone: boolean
    .optional()
    .meta(
      about(
        'true: they do not reach each other either, as when a provider fails; false: they do, as behind a backbone',
        '`true`, `false`',
        '`false` with `sites`, else `true`',
      ),
    ),
})

const image = z.strictObject({
  name: name.meta(about('name of the image')),
  size: quantity(parseMiB).meta(about('its size', '`2 GiB`')),
  site: name.optional().meta(about('where it is at the start', 'text', 'the first site')),
})

const duration = quantity(parseDuration)

const protect = z.strictObject({
  rpo: duration
    .optional()
    .meta(
      about(
        'how much it may lose; 0 for a synchronous copy on another host of its site',
        '`0`, `1 min`',
        DEFAULT_RPO,
      ),
    ),
  replicas: names.optional().meta(about('sites that hold its replicas', '`[hq]`')),
  remoteRpo: duration
    .optional()
    .meta(about('with `rpo: 0`: how much it may lose with its whole site', '`1 min`', DEFAULT_RPO)),
})

const vm = z.strictObject({
  name: name.meta(about('name of the VM; a site has it once')),
  sites: names.meta(about('sites and areas; each of their sites has such a VM', '`[hq, shops]`')),
  count: count.optional().meta(about('so many at each site', 'number', '1')),
  memory: quantity(parseMiB)
    .optional()
    .meta(about('its memory', '`2 GiB`', '1 GiB')),
  cpus: count.optional().meta(about('its CPUs', 'number', '1')),
  load: quantity(parseShare)
    .optional()
    .meta(about('for `balance`: how busy its CPUs are for most of the day', '`10 %`', '10 %')),
  peak: quantity(parseShare)
    .optional()
    .meta(about('the same in its busy hours', '`90 %`', '80 %, or `load` if that is more')),
  busy: written
    .transform((text, context) => {
      const hours = parseHours(text)
      if (hours === undefined) context.addIssue('must be two times of the day: 08:00-18:00')
      return hours ?? z.NEVER
    })
    .optional()
    .meta(about('its busy hours', '`08:00-18:00`', 'four hours that each run draws')),
  image: name.optional().meta(about('image that its disk starts from', 'text', 'the only image, or none')),
  protect: protect
    .optional()
    .meta(about('its copies, as in the spec of a VM', '`{ rpo: 0, replicas: [hq] }`')),
  failover: z
    .enum(['manual', 'automatic'])
    .optional()
    .meta(
      about(
        'automatic: the host with its synchronous copy takes it over',
        '`manual`, `automatic`',
        '`manual`',
      ),
    ),
})

const target = (description: string) => name.optional().meta(about(description))

const event = z.strictObject({
  at: duration.meta(about('time from the start', '`10 min`')),
  cut: target('line, site, area or peer that loses its connection'),
  power: target('site, area or peer that loses its power'),
  restart: target('site, area or peer whose peers restart, while their VMs run on'),
  pull: target('image that every site fetches'),
  move: target('VM that moves, as `site/name` if several sites have it'),
  to: target('site to which it moves'),
  for: duration.optional().meta(about('how long a cut or a lost power lasts', '`30 min`', 'to the end')),
  every: duration.optional().meta(about('it happens again after this time', '`2 h`')),
  times: count.optional().meta(about('how often it happens in all', 'number', '1')),
})

const list = <S extends z.ZodType>(entry: S) => z.array(entry).max(ENTRIES_MAX)

export const meshFile = z.strictObject({
  name: z
    .string()
    .max(100)
    .optional()
    .meta(about('title for reports', 'text', 'name of the file')),
  defaults: z
    .strictObject(siteValues)
    .default({})
    .meta(about('values for all sites that have none', 'keys of `sites`')),
  sites: orTable(list(site))
    .optional()
    .meta(about('your sites, or the name of a table of them', 'list', 'those that `links` names')),
  links: orTable(list(link))
    .default([])
    .meta(about('round trips between sites, or the name of a table of them', 'list')),
  roundTrip: quantity(parseRoundTrip)
    .optional()
    .meta(
      about(
        'between sites for which neither `links` nor `ping` says anything',
        '`24 ms`',
        'estimated through other sites, or 20 ms',
      ),
    ),
  jitter: written
    .transform((text, context) => {
      const share = parseShare(text)
      if ('value' in share) return { share: share.value }
      const ms = parseRoundTrip(text)
      if ('value' in ms) return { ms: ms.value }
      context.addIssue('must be a share of the round trip or a time: 10 %, 5 ms')
      return z.NEVER
    })
    .optional()
    .meta(about('by how much a round trip may be longer, as a share or as a time', '`10 %`, `5 ms`', '10 %')),
  lines: list(line)
    .default([])
    .meta(about('lines that several sites share, and that fail for all of them', 'list')),
  images: list(image).default([]).meta(about('disk images', 'list')),
  vms: list(vm).default([]).meta(about('virtual machines', 'list')),
  events: list(event)
    .default([])
    .meta(about('what happens when; each has one of `cut`, `power`, `restart`, `pull` and `move`', 'list')),
})

export type MeshFile = z.output<typeof meshFile>
export type SiteRow = z.output<typeof siteRow>
export type SiteValues = MeshFile['defaults']
export type LinkRow = z.output<typeof link>

/** Maps other names that people use for keys to the keys of this schema. */
export const SYNONYMS: Readonly<Record<string, readonly string[]>> = {
  rtt: ['ping', 'roundTrip'],
  latency: ['ping', 'roundTrip'],
  delay: ['ping', 'roundTrip'],
  ms: ['ping', 'roundTrip'],
  hosts: ['peers'],
  servers: ['peers'],
  nodes: ['peers'],
  bandwidth: ['rate'],
  speed: ['rate'],
  download: ['down'],
  upload: ['up'],
  ram: ['memory'],
  cores: ['cpus'],
  vcpus: ['cpus'],
  region: ['area'],
  group: ['area'],
  provider: ['line'],
  isp: ['line'],
  uplink: ['line'],
  table: ['csv'],
  file: ['csv'],
  from: ['between'],
  to: ['between'],
  site: ['sites', 'name'],
  time: ['at'],
  duration: ['for'],
  until: ['for'],
  repeat: ['every'],
  fail: ['cut'],
  outage: ['cut'],
  disconnect: ['cut'],
  reboot: ['restart'],
  fetch: ['pull'],
  machines: ['vms'],
  replica: ['replicas'],
  protection: ['protect'],
  ha: ['failover'],
  arbiter: ['witness'],
  packetLoss: ['loss'],
}
