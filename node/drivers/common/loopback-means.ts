/** Finds out by trial how this host can keep a guest behind NAT from its loopback: with nftables, or with passt. */
import { hash } from 'node:crypto'
import { runToEnd, lastLine } from '../../../storage/files/workers/subprocess.ts'
import { findProgram } from '../network/linux/programs.ts'
import { loopbackChains } from './loopback-ruleset.ts'
import type { LoopbackTable } from './loopback-table.ts'
import { programsOf } from './tools.ts'

/**
 * The range of user and group ids for guests, which neither distributions nor systemd's containers use. The first id is
 * the group of all guests, which may read bases.
 */
export const GUEST_IDS = { first: 0x7000_0000, count: 2 ** 27 }

/** Returns the user and group id of the guest whose machine folder has this real path. */
export const guestIdOf = (home: string): number =>
  GUEST_IDS.first + 1 + (hash('sha256', home, 'buffer').readUInt32BE() % (GUEST_IDS.count - 1))

/** Returns the command prefix that gives a process of root the group id by which the table recognises its sockets. */
export const inGroup = (group: number): string[] =>
  `setpriv --regid=${group} --keep-groups --pdeathsig=keep`.split(' ')

export type Means = {
  /** Why the host cannot use nftables, and what mends that. Absent if it can. */
  readonly whyNoRule?: string
  /** The options with which passt works here. Absent if it does not, or if the host has no need of it. */
  readonly passt?: readonly string[]
  readonly whyNoPasst?: string
}

const PASST_MS = 10_000
const PASST = '--foreground --stderr --quiet --ipv4-only --no-map-gw --no-dhcp --dns=none'.split(' ')
/**
 * Early versions of passt refuse to start on a host without a default route, unless they are given an interface. They
 * only read default addresses from it, so any interface will do. Later versions need none, and may refuse `lo`.
 */
const PASST_VARIANTS = [[...PASST, '--interface=lo'], PASST]

/** Returns the options that give passt the addresses which QEMU's own NAT has in the subnet 10.0.`subnet`.0/24. */
export const passtAddresses = (subnet: number): string[] => [
  `--address=10.0.${subnet}.15`,
  '--netmask=24',
  `--gateway=10.0.${subnet}.2`,
  `--mac-addr=52:55:0a:00:${subnet.toString(16).padStart(2, '0')}:02`,
]

export async function findMeans(table: LoopbackTable): Promise<Means> {
  const whyNoRule = await tryRule(table)
  return whyNoRule === undefined ? {} : { whyNoRule, ...(await tryPasst()) }
}

/** Returns a text that changes when one of the programs is installed or removed. */
export const installedMeans = (): string => `${findProgram('nft')} ${programsOf('passt').join()}`

async function tryRule(table: LoopbackTable): Promise<string | undefined> {
  if (process.getuid?.() !== 0) return 'nftables needs a peer that runs as root'
  if (findProgram('nft') === undefined) return 'nft is missing: apt-get install nftables'
  const forwards = [{ protocol: 'udp', address: '', port: 1, guestPort: 1 } as const]
  const guests = [{ group: GUEST_IDS.first, forwards, ownPorts: [] }]
  const chains = loopbackChains(guests, { loopbackPorts: [], copyPorts: '1', resolvers: [] })
  return table.check(chains, inGroup(GUEST_IDS.first)).then(
    () => undefined,
    (error: Error) => error.message,
  )
}

async function tryPasst(): Promise<Pick<Means, 'passt' | 'whyNoPasst'>> {
  const [program] = programsOf('passt')
  if (program === undefined) return { whyNoPasst: 'passt is missing: apt-get install passt' }
  if (programsOf('perl').length === 0) return { whyNoPasst: 'Perl is missing: apt-get install perl-base' }
  let why = ''
  for (const options of PASST_VARIANTS) {
    // Standard input is a socket that is closed at once. passt sets itself up, finds that, and exits with status 0.
    const argv = [program, ...options, ...passtAddresses(2), '--fd=3']
    const { status, stderr } = await runToEnd(['/bin/sh', '-c', 'exec "$@" 3<&0', 'sh', ...argv], {
      timeoutMs: PASST_MS,
    })
    if (status === 0) return { passt: [program, ...options] }
    why ||= lastLine(stderr.replaceAll(/^Failed to send .*\n/gm, ''))
  }
  return { whyNoPasst: `passt does not start: ${why}` }
}
