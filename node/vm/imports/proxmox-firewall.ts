/**
 * Translates the firewall of a Proxmox guest (ID.fw) into rules of its NICs.
 *
 * Invariant: a line that was in force is translated whole, or is listed as left behind.
 */
import { NIC_RULES_MAX } from '../../../protocols/limits.ts'
import { nicRule } from '../spec/spec-devices.ts'
import type { ForeignVm, Keys } from './foreign-vm.ts'

/** The traffic of the usual macros, and of the usual names of ports. */
const PORTS = new Map(
  Object.entries({
    dns: '53/udp 53/tcp',
    domain: '53',
    ftp: '21',
    git: '9418',
    http: '80',
    https: '443',
    imap: '143',
    imaps: '993',
    ldap: '389',
    ldaps: '636',
    mdns: '5353/udp',
    mssql: '1433',
    mysql: '3306',
    ntp: '123/udp',
    openvpn: '1194/udp',
    pop3: '110',
    pop3s: '995',
    postgresql: '5432',
    rdp: '3389',
    rsync: '873',
    smb: '135/udp 445/udp 137-139/udp 135 139 445',
    smtp: '25',
    smtps: '465',
    ssh: '22',
    submission: '587',
    vnc: '5900-5999',
    web: '80 443',
  }),
)
const RULE_OPTIONS = new Set(['i', 'iface', 'p', 'proto', 'dport', 'icmp-type', 'log'])

/** The lines of each section of the file, by its heading in lower case. */
type Sections = ReadonlyMap<string, readonly string[]>

/** @param key The name of the file in the list of what is left behind. */
export function addFirewall(vm: ForeignVm, key: string, text: string): void {
  const sections = sectionsOf(text)
  const options = new Map(
    sections.get('options')?.map((line) => line.toLowerCase().split(/\s*:\s*/, 2) as [string, string]),
  )
  // A line that starts with a bar is switched off.
  const lines = (sections.get('rules') ?? []).filter((line) => !line.startsWith('|'))
  const cards = vm.cards.filter(({ firewall }) => firewall !== undefined)
  for (const card of cards) card.firewall = {}
  if (options.get('enable') !== '1' || cards.length === 0)
    return lines.length === 0
      ? undefined
      : vm.leave(key, 'its firewall was switched off, so it gets no rules')
  const rules = lines.flatMap(
    (line) => ruleOf(line, sections) ?? vm.leave(`${key}: ${line}`, NO_SUCH_RULE) ?? [],
  )
  const closing = (options.get('policy_out') ?? 'accept') === 'accept' ? [] : [{ action: 'deny', to: 'any' }]
  const otherwise = options.get('policy_in') === 'accept' ? undefined : 'deny'
  for (const card of cards) {
    const own = rules.flatMap(({ each, iface = card.key }) => (iface === card.key ? each : []))
    const room = NIC_RULES_MAX - closing.length
    if (own.length > room)
      vm.leave(key, `the last ${own.length - room} rules of ${card.key}: a NIC has at most ${NIC_RULES_MAX}`)
    card.firewall = { rules: [...own.slice(0, room), ...closing], default: otherwise }
  }
  if (options.get('macfilter') !== '0') vm.leave(`${key}: macfilter`, FORGING)
  if (options.get('ipfilter') === '1' || sections.keys().some((name) => name.startsWith('ipset ipfilter-')))
    vm.leave(`${key}: ipfilter`, FORGING)
}

const NO_SUCH_RULE = 'THE RULE: it cannot be translated; write it with godwit vm rule add'
const FORGING = 'rules do not check the addresses from which a guest sends'

function sectionsOf(text: string): Sections {
  const sections = new Map<string, string[]>()
  let lines: string[] = []
  for (const line of text.split(/\r\n?|\n/).map((each) => each.replace(/#.*/, '').trim())) {
    const heading = /^\[(.+)\]$/.exec(line)?.[1]
    if (heading !== undefined) sections.set(heading.toLowerCase().replace(/\s+/, ' '), (lines = []))
    else if (line !== '') lines.push(line)
  }
  return sections
}

/** Translates a line such as `IN SSH(ACCEPT) -i net0 -source 10.0.0.0/8`, or returns undefined if it cannot. */
function ruleOf(line: string, sections: Sections): { iface: string | undefined; each: Keys[] } | undefined {
  const [, direction, macro, verdict, rest = ''] =
    /^(in|out)\s+(?:(\w+)\()?(accept|drop|reject)\)?((?:\s+--?[\w-]+\s+\S+)*)$/.exec(line.toLowerCase()) ?? []
  const options = new Map(
    [...rest.matchAll(/\s--?(\S+)\s+(\S+)/g)].map(([, name = '', value = '']) => [name, value]),
  )
  const [option, end] = direction === 'in' ? ['source', 'from'] : ['dest', 'to']
  if (verdict === undefined || options.keys().some((name) => name !== option && !RULE_OPTIONS.has(name)))
    return undefined
  const addresses = options
    .get(option)
    ?.split(',')
    .flatMap((each) => addressesOf(each, sections)) ?? ['any']
  const traffic = trafficOf(macro, options)
  if (addresses.length * traffic.length > NIC_RULES_MAX) return undefined
  const action = verdict === 'accept' ? 'allow' : 'deny'
  const each = addresses.flatMap((address) => traffic.map((keys) => ({ action, [end]: address, ...keys })))
  const isWhole = each.length > 0 && each.every((rule) => nicRule.safeParse(rule).success)
  return isWhole ? { iface: options.get('i') ?? options.get('iface'), each } : undefined
}

/** Expands an alias or an IP set of the guest. One of the data centre stays a name, which no rule accepts. */
function addressesOf(text: string, sections: Sections): string[] {
  const resolved = (name: string): string => {
    const aliases = (sections.get('aliases') ?? []).map((line) => line.toLowerCase().split(/\s+/))
    return aliases.find(([alias]) => [alias, `guest/${alias}`].includes(name))?.[1] ?? name
  }
  const set = /^\+(?:guest\/)?(.+)$/.exec(text)?.[1]
  return (sections.get(`ipset ${set}`) ?? [text]).map((each) => resolved(each.toLowerCase()))
}

function trafficOf(macro: string | undefined, options: ReadonlyMap<string, string>): Keys[] {
  const protocol = options.get('p') ?? options.get('proto')
  const ports = options.get('dport')
  if (macro === undefined && ports === undefined)
    return [{ protocol, icmpType: options.get('icmp-type')?.replace(/^any$/, '') || undefined }]
  if (macro === undefined)
    return (ports ?? '').split(',').map((port) => ({
      protocol,
      port: (PORTS.get(port) ?? port).replace(/^(\d+)\/udp$/, '$1').replace(':', '-'),
    }))
  if ((protocol ?? ports) !== undefined) return []
  return macro === 'ping'
    ? [{ icmpType: 'echo-request' }]
    : (PORTS.get(macro)
        ?.split(' ')
        .map((port) => ({ port })) ?? [])
}
