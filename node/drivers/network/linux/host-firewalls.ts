/**
 * Handles the firewalls of other programs on this host. Godwit adds its rules to Docker's DOCKER-USER chain. Other
 * firewalls are only reported.
 */
import { textOf } from '../../../base/files.ts'
import { runProgram } from '../../../base/program.ts'
import { type Firewall, firewallsIn } from '../firewalls.ts'
import { FORWARDING_TABLE, managedDevices } from './host-network.ts'
import { run } from './programs.ts'

const CHAIN = 'GODWIT'
const JUMP = `DOCKER-USER -j ${CHAIN}`
const TERMS = {
  timeoutMs: 10_000,
  outputBytesMax: 16 * 1024 ** 2,
  env: { PATH: `${process.env['PATH']}:/usr/sbin:/sbin` },
}

export async function hostFirewalls(): Promise<Firewall[]> {
  // iptables-legacy is run only if its filter table exists, because running it would load its kernel modules.
  const hasLegacy = textOf('/proc/net/ip_tables_names').includes('filter')
  const legacy = hasLegacy ? await runProgram(['iptables-legacy', '-S'], TERMS).catch(() => '') : ''
  return firewallsIn(legacy + (await run('nft', ['--terse', 'list', 'ruleset'])))
}

/**
 * Returns the number of packets that Godwit's forwarding table has dropped. That table exists on hosts where Godwit has
 * turned forwarding on.
 */
export const droppedForwards = (): Promise<number> =>
  run('nft', ['list', 'table', 'ip', FORWARDING_TABLE]).then(
    (text) => Number(/counter packets (\d+)/.exec(text)?.[1] ?? 0),
    () => 0,
  )

/**
 * Adds or removes the rules that let routers' packets pass Docker's firewall, which drops all forwarding but its own.
 * Docker's rules still apply to packets for its containers.
 * @param tables The output of `nft list tables`.
 */
export async function passDocker(isWanted: boolean, tables: string): Promise<void> {
  if (!`${tables} ${textOf('/proc/net/ip_tables_names')}`.includes(' filter')) return
  const present = (await runProgram(['iptables', '-w', '-S'], TERMS).catch(() => '')).split('\n')
  if (!present.includes('-N DOCKER-USER')) return
  const own = present.filter((line) => line.startsWith(`-A ${CHAIN} `))
  const hasJump = present.includes(`-A ${JUMP}`)
  const wanted = [
    ...managedDevices().map((device) => `-A ${CHAIN} -o ${device} -j RETURN`),
    ...['i', 'o'].map((side) => `-A ${CHAIN} -${side} gwn+ -j ACCEPT`),
  ]
  if (isWanted ? hasJump && own.join() === wanted.join() : !present.includes(`-N ${CHAIN}`)) return
  const lines = isWanted
    ? [...wanted, ...(hasJump ? [] : [`-I ${JUMP}`])]
    : [...(hasJump ? [`-D ${JUMP}`] : []), `-X ${CHAIN}`]
  const input = ['*filter', `:${CHAIN} - [0:0]`, ...lines, 'COMMIT', ''].join('\n')
  await runProgram(['iptables-restore', '-w', '--noflush'], { ...TERMS, input })
}
