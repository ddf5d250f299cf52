/**
 * `npm run faults -- disks`: real peers, QEMU and file systems, compared with a model of every sector. docs/internals/testing.md
 * describes it, and steps/ has its operations and faults.
 *
 *   --seed S, --minutes N, --steps N   the seed, and when to take no further step; by default seed 1 and 20 minutes
 *   --thresholds lowered               the default: `store.mergeAfter` is 4 MiB and `store.mergeStep` 2 MiB, so that over half of the
 *                                      steps begin during a merge of several steps
 *   --thresholds shipped               the defaults of a release, with disks of about 100 MiB
 *   --only, --without, --more          names of steps; `--more` draws them five times as often
 *   --checkout [HOST=]FOLDER           the peers, or only that host's peer, run from another checkout
 *   --third-site                       a fourth host at a third site, so that the step `site-takeover-automatic` joins the deck
 *   --nfs                              the lab runs in User-mode Linux, whose NFS 4.2 server exports each pool. A power cut hits a host
 *                                      and its share together. The run has no Btrfs, needs a core to itself, and takes three minutes
 *                                      to set up and about two minutes for each step
 *
 * An even seed and the next one begin at opposite ends of the same deck of steps.
 */
import { spawnSync } from 'node:child_process'
import { readlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { useQemu10 } from '../../guest/qemu-10.ts'
import { useOwnGroups } from '../../lab/control-groups.ts'
import { runWithNfs } from '../../lab/user-mode-host.ts'
import { layoutOf, SITES, TIERS } from './layout.ts'
import { type Run, runOnce } from './run.ts'
import { STEPS } from './steps/all.ts'
import { CLAIM_STEPS } from './steps/claims.ts'

const USAGE = `npm run faults -- disks [--seed S] [--minutes N] [--steps N] [--thresholds lowered|shipped]
    [--only STEPS] [--more STEPS] [--without STEPS] [--checkout [HOST=]FOLDER | --nfs] [--third-site]
npm run faults -- disks --ci
hosts: ${Object.keys(SITES).join(', ')}
steps, with commas between them: ${Object.keys(STEPS).join(', ')}
`
const ROOT = join(import.meta.dirname, '../../..')
/** Most of these steps take a minute, in which a short run would meet several other kinds. */
const WITHOUT_CLAIMS = `--without ${Object.keys(CLAIM_STEPS).join(',')}`
/**
 * With their set-up and their last checks these take about ten minutes. A slow machine takes fewer steps, and a fast one no others. The
 * shipped thresholds get the steps that depend most on merges.
 */
const CI_RUNS = [
  `--seed 4 --minutes 3 --steps 13 ${WITHOUT_CLAIMS}`,
  `--seed 5 --minutes 3 --steps 9 ${WITHOUT_CLAIMS}`,
  '--seed 3 --minutes 2 --steps 6 --thresholds shipped --only create,move-live,power-cut,restore,small-disk,takeover-automatic',
]
/** `--more` puts a step into the deck this many times as often. */
const MORE = 5
/** It names the mount namespace of the process that has started the lab. */
const OUTER_MOUNTS = 'DISKS_LAB_OUTER_MOUNTS'

/** @returns The exit status. */
export async function tryDisks(args: readonly string[]): Promise<number> {
  const isCi = args.includes('--ci')
  const others = args.filter((word) => word !== '--ci')
  const lines = isCi ? CI_RUNS.map((line) => [...line.split(' '), ...others]) : [others]
  const runs = lines.map(parse)
  if (!runs.every((run) => run !== undefined) || process.getuid?.() !== 0) {
    process.stderr.write(`${USAGE}It needs root.\n`)
    return 2
  }
  if (process.env[OUTER_MOUNTS] === undefined)
    return args.includes('--nfs') ? restartWithNfs() : restartWithOwnMounts()
  useQemu10()
  useOwnGroups()
  const print = (line: string): void => void process.stdout.write(`${line}\n`)
  let status = 0
  for (const [index, run] of runs.entries()) {
    if (await runOnce(run, print)) continue
    print(`to repeat it: npm run faults -- disks ${lines[index]?.join(' ')}`)
    status = 1
  }
  return status
}

/** Installs the programs that the lab needs, and starts it again in a mount namespace of its own, so that no mount outlasts it. */
function restartWithOwnMounts(): number {
  if (!install('--disks')) return 2
  // GODWIT_LONG gives the waits of test/e2e/support.ts their longer limits.
  const env = { ...process.env, [OUTER_MOUNTS]: readlinkSync('/proc/self/ns/mnt'), GODWIT_LONG: '1' }
  // Guests get mount namespaces too. An unmount reaches those only if the mounts are shared.
  const inside = ['sh', '-c', 'mount --make-rshared / && exec "$@"', 'sh', ...process.argv]
  return process.execve?.('/usr/bin/unshare', ['unshare', '--mount', ...inside], env) ?? 2
}

/** Starts the lab again under a kernel of its own with an NFS server, so that no export or mount is made on this machine. */
async function restartWithNfs(): Promise<number> {
  if (!install('--nfs')) return 2
  return runWithNfs(process.argv, [`${OUTER_MOUNTS}=none`, 'GODWIT_LONG=1'])
}

const install = (programs: '--disks' | '--nfs'): boolean =>
  spawnSync(process.execPath, [join(ROOT, 'node/setup.mjs'), programs], { stdio: 'inherit' }).status === 0

function parse(args: readonly string[]): Run | undefined {
  const text = (value: string) => ({ type: 'string', default: value }) as const
  const options = {
    seed: text('1'),
    minutes: text('20'),
    steps: text('Infinity'),
    thresholds: text('lowered'),
    only: text(''),
    more: text(''),
    without: text(''),
    checkout: text(ROOT),
    nfs: { type: 'boolean', default: false } as const,
    'third-site': { type: 'boolean', default: false } as const,
  }
  try {
    const { values } = parseArgs({ args: [...args], options })
    const seed = Number(values.seed)
    const minutes = Number(values.minutes)
    const steps = Number(values.steps)
    // That step needs Btrfs, which a run with a NAS lacks.
    const without = [...namesIn(values.without), ...(values.nfs ? ['unreadable-sector'] : [])]
    const only = namesIn(values.only)
    const more = namesIn(values.more)
    // A step that is asked for by name brings the third site that it needs.
    const hasThirdSite = values['third-site'] || [...only, ...more].some(needsThirdSite)
    const deck = deckOf(only, more, without).filter((name) => hasThirdSite || !needsThirdSite(name))
    const [, host, folder = ''] = /^(?:(\w+)=)?(.*)$/.exec(values.checkout) ?? []
    const areNumbers = Number.isInteger(seed) && seed >= 0 && minutes > 0 && steps >= 0
    const areKnown =
      Object.hasOwn(TIERS, values.thresholds) && (host === undefined || Object.hasOwn(SITES, host))
    if (!areNumbers || !areKnown || deck.length === 0) return undefined
    const hosts = layoutOf(
      seed,
      (name) => (host === undefined || host === name ? resolve(folder) : ROOT),
      values.nfs,
      hasThirdSite,
    )
    // A mesh that a newer peer has founded has turned on features that an older one lacks.
    hosts.sort((a, b) => Number(b.name === host) - Number(a.name === host))
    return { seed, minutes, steps, thresholds: values.thresholds as Run['thresholds'], deck, hosts }
  } catch {
    return undefined
  }
}

const needsThirdSite = (name: string): boolean => STEPS[name]?.needsThirdSite === true

function namesIn(list: string): string[] {
  const names = list.split(',').filter((name) => name !== '')
  if (!names.every((name) => Object.hasOwn(STEPS, name))) throw new Error(`unknown steps in ${list}`)
  return names
}

function deckOf(only: string[], more: string[], without: string[]): string[] {
  return Object.entries(STEPS).flatMap(([name, { cards = 1 }]) => {
    if (without.includes(name) || (only.length > 0 && !only.includes(name))) return []
    return Array<string>(more.includes(name) ? MORE * cards : cards).fill(name)
  })
}
