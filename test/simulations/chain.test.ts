import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { runBatch, runHere } from '../../simulator/batch.ts'
import type { Finding } from '../../simulator/chain/chain.ts'
import { checkAdvice } from '../../simulator/chain/checkers/advice.ts'
import { EXCEPTIONS, leftOut, STARVED, subjects } from '../../simulator/chain/coverage.ts'
import { savedScript, variantCount, variantOf } from '../../simulator/chain/added-faults.ts'
import { CHAIN, printFinding } from '../../simulator/chain/kind.ts'
import { printStep, readScript, type Step } from '../../simulator/chain/script.ts'
import { shrink } from '../../simulator/chain/shrink.ts'
import { longSerial } from '../tier.ts'

const JOB = { shops: 3, firstSeed: 1, seeds: 48 }
const SCRIPTS = join(import.meta.dirname, 'chain')
/** Too rare to leave to the dice: the only host of a site dies. Seed 1 gives it no successor, so the ending removes the site. */
const LOST_SITE = readScript(`
20.000 office-1$ godwit vm create --site cove --yes -f - <<< '{"name":"db","disks":[{"image":"base"}],"protect":{"every":"30s","replicas":["office"],"rpo":"10s"}}'
60.000 cove-1! death 45s
`)

/** Too rare as well: an operator deletes the disks that a move has left behind. */
const KEPT_COPY = readScript(`
20 office-1$ godwit vm create db --host hill-1 --image base
25 hill-1$ godwit vm move db --to hill-2 --mode cold --yes
35 hill-1$ godwit image kept db --delete --yes
`)

/** An evacuation seldom succeeds as a whole, because each shop keeps the till of its fleet. */
const EVACUATION = readScript(`
20 office-1$ godwit vm create --site office --yes -f - <<< '{"name":"db","disks":[{"image":"base"}],"protect":{"replicas":["harbour"],"rpo":"45s"}}'
30 office-1$ godwit site evacuate office --to harbour
70 office-1$ godwit site return office
`)

/** An errand seldom lasts until the first backup of its free volume is written. */
const FREE_VOLUME = readScript(`
20 office-1$ godwit volume create hill/album --size 1MiB --image base
25 office-1$ godwit site protect --site hill --backup /vault --every 30s --plain --ping https://monitor.example/nightly
60 office-1$ godwit volume delete hill/album --yes
65 office-1$ godwit volume restore hill/album --from /vault --plain
`)

/** Only a restore into another mesh holds a VM, and the chain has one mesh. So this VM gets its bar by hand. */
const RELEASE = readScript(`
20 office-1$ godwit vm create --site office --yes --no-start -f - <<< '{"name":"journal","disks":[{"image":"base"}],"barred":"it was restored, but it may run in the old mesh, at parents"}'
35 office-1$ godwit site release --yes
`)

longSerial("a shop's free volume comes back from the office's backup", async (t) => {
  const { findings, reached } = await runHere(CHAIN, { ...JOB, script: FREE_VOLUME }, 1)
  t.deepEqual(findings.map(printFinding), [])
  t.true(reached.includes('backup.restore-volume'))
})

longSerial('a site shares its secrets with the holder of its replicas', async (t) => {
  const script = readScript(`
20 office-1$ godwit vm create notary --image base
25 office-1$ godwit vm protect notary --replica harbour
30 office-1$ godwit site protect --share-secrets
`)
  const { findings, reached } = await runHere(CHAIN, { ...JOB, script }, 1)
  t.deepEqual(findings.map(printFinding), [])
  t.true(reached.includes('escrow.set'))
})

/**
 * Returns a script in which a shop's line goes down while a guest that has started early boots. The images are so small
 * that this moment lasts for one round trip, so a run without the fault finds it first.
 */
async function starvation(): Promise<Step[]> {
  const start = `
20 office-1$ godwit image import rare /rare
25 office-1$ godwit vm create db --site cove --image rare --early --yes
`
  const { trace } = await runHere(CHAIN, { ...JOB, script: readScript(start), isTraced: true }, 1)
  const boots = trace.filter((line) => /cove-1: \S+ runs under/.test(line)).map((line) => parseFloat(line))
  const bootMs = boots.find((atMs) => atMs > 25_000) ?? NaN
  return readScript(`${start}${(Math.ceil(bootMs) / 1_000).toFixed(3)} cove-1! line-down 20s`)
}

longSerial('a guest that has started early waits for data through a cut, and goes on', async (t) => {
  const { findings, reached } = await runHere(CHAIN, { ...JOB, script: await starvation() }, 1)
  t.deepEqual(findings.map(printFinding), [])
  t.true(reached.includes(STARVED))
})

longSerial(
  'the seeds of CI hold; in them every operation succeeds, and every key of a spec is used',
  async (t) => {
    const total = await runBatch(CHAIN, JOB, ({ counts, findings, seed }) => {
      t.deepEqual(findings.map(printFinding), [], `npm run simulate -- chain --seed ${seed}`)
      t.true(counts.commands >= 100)
    })
    for (const [claim, times] of total.claims) t.true(times > 0, `no seed has tried the claim "${claim}"`)
    const reached: string[] = []
    for (const script of [LOST_SITE, KEPT_COPY, EVACUATION, FREE_VOLUME, RELEASE, await starvation()]) {
      const report = await runHere(CHAIN, { ...JOB, script }, 1)
      t.deepEqual(report.findings.map(printFinding), [])
      reached.push(...report.reached)
    }
    t.deepEqual(
      total.leftOut.filter((each) => !reached.includes(each)),
      [],
      'add rows to simulator/chain/commands.ts and traits.ts',
    )
  },
)

longSerial('a seed repeats exactly', async (t) => {
  t.is((await runHere(CHAIN, JOB, 1)).hash, (await runHere(CHAIN, JOB, 1)).hash)
})

for (const file of readdirSync(SCRIPTS))
  longSerial(`a script that has found a fault holds: ${file}`, async (t) => {
    const { script, seed } = savedScript(file, readFileSync(join(SCRIPTS, file), 'utf8'))
    t.deepEqual((await runHere(CHAIN, { ...JOB, script }, seed)).findings.map(printFinding), [])
  })

test('an operation or a key that takes no part is reported, and each exception names one that exists', (t) => {
  const absent = ['vm.move', 'spec.nics.vlan', 'spec.protect.backups.keep']
  t.deepEqual(leftOut(new Set(subjects()).difference(new Set(absent))), absent)
  t.deepEqual(
    Object.values(EXCEPTIONS)
      .flat()
      .filter((each) => !subjects().includes(each)),
    [],
  )
})

test('a script shrinks to the steps and keys that break the rule', async (t) => {
  const needed = [`20.000 hill-1$ godwit vm create -f - <<< '{"tpm":true}'`, '40.500 hill-2! power-cut 14s']
  const noise = Array.from({ length: 60 }, (_, at) => `${21 + at} office-1$ godwit vm restart hill/db`)
  const whole = [needed[0]?.replace('{', '{"cpus":2,'), ...noise.toSpliced(20, 0, needed[1] ?? '')]
  const finding = { atMs: 70_000, rule: 'lost write', subject: 'hill/db', what: 'disk 0' }
  const run = (steps: readonly Step[]): Promise<Finding[]> =>
    Promise.resolve(/tpm.*power-cut/.test(steps.map(printStep).join()) ? [finding] : [])
  const { script } = await shrink(readScript(whole.join('\r\n')), finding, run)
  t.deepEqual(script.map(printStep), needed)
})

test('advice that names a limited site for the data of another site is reported', (t) => {
  const mesh = {
    sites: { a: { name: 'office' }, b: { name: 'hill', limits: {} }, c: { name: 'cove', limits: {} } },
  }
  const at = {
    terms: { name: 'cove-1', site: 'cove' },
    node: { context: { agreement: { mesh: { state: mesh } } } },
  }
  const shops = { cluster: { hosts: [at] } }
  const isReported = (text: string, typed = ''): boolean => {
    const found: string[] = []
    checkAdvice(shops as never, (rule) => found.push(rule), at as never, `godwit ${text}`, typed.split(' '))
    return found.length > 0
  }
  for (const text of [
    'vm protect office/db --replica office --replica hill',
    'vm move hill/db --to cove-1',
    'site recover hill --to cove',
    'site witness hill cove/cove-1',
  ])
    t.true(isReported(text), text)
  for (const text of [
    'vm protect hill/db --replica office',
    'vm move db --to cove-1',
    'site witness hill office/office-1',
  ])
    t.false(isReported(text), text)
  t.false(isReported('vm move office/db --to hill --mode cold', 'vm move office/db --to hill'))
})

test('a line that is no step is named', (t) => {
  t.throws(() => readScript('# a comment\n\nvm start db'), { message: 'not a step of a script: vm start db' })
})

test('each step of a saved script is followed by a kill, a power cut and a recovery from a host that has missed it', (t) => {
  const saved = [
    savedScript('a', '# seed 7\n30 hill-1$ godwit vm stop db\n50 office-1$ godwit vm start hill/db'),
  ]
  const variants = Array.from({ length: variantCount(saved) }, (_, at) => variantOf(saved, at + 1))
  t.true(variants.every(({ seed }) => seed === 7))
  t.deepEqual(
    variants
      .map(({ script }) =>
        script
          .filter((step) => 'fault' in step)
          .map(printStep)
          .join(', '),
      )
      .toSorted(),
    [
      '29.999 hill-2! cable 2s, 32.000 hill-2! site-log-recovered 5s',
      '32.000 hill-1! kill 1s',
      '32.000 hill-1! power-cut 5s',
      '49.999 hill-2! cable 2s, 52.000 hill-2! site-log-recovered 5s',
      '52.000 hill-1! kill 1s',
      '52.000 hill-1! power-cut 5s',
    ],
  )
})
