/** Today's state machines give the answers and states that earlier versions computed from the same entries, to the byte. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import test from 'ava'
import { MESH } from '../../../node/state/mesh-machine.ts'
import { SITE } from '../../../node/state/site-machine.ts'
import { applied, type Log, LOGS_FOLDER, type Machines, startOf } from './recorded-logs.ts'

const machines = { MESH, SITE } as unknown as Machines
const files = readdirSync(LOGS_FOLDER).map((file) => ({
  file,
  logs: JSON.parse(brotliDecompressSync(readFileSync(join(LOGS_FOLDER, file))).toString()) as Log[],
}))

/**
 * The releases differ in one answer, so no version can match them all. When a site refuses to cancel a move that it does
 * not know, the first release names the destination of the VM's other move, and the later releases name no host.
 */
const isKnownDifference = (file: string, recorded: string, now: string): boolean =>
  file.startsWith('f0b43af') &&
  now === recorded.replace(/("code":"UNCERTAIN".*"group":"site","host":")\w+/, '$1')

for (const { file, logs } of files)
  test(`the logs in ${file} give the same answers and states`, (t) => {
    for (const log of logs) {
      const state = startOf(machines[log.group], log)
      for (const [at, entry] of log.entries.entries()) {
        const now = applied(machines[log.group], state, entry)
        const isSameAnswer = now.answer === entry.answer || isKnownDifference(file, entry.answer, now.answer)
        if (!isSameAnswer || now.digest !== entry.digest)
          t.deepEqual(now, entry, `${log.group}, ${log.from}, entry ${at}`)
      }
    }
    t.not(logs.length, 0)
  })

test('the recorded entries hold every refusal of capacity, for every command that checks it', (t) => {
  const refusals = new Set<string>()
  for (const { command, answer } of files.flatMap(({ logs }) => logs.flatMap(({ entries }) => entries)))
    if (answer.includes('NO_HOST'))
      refusals.add(command.kind).add(/"say":"([\w-]+)"/.exec(answer)?.[1] ?? 'sentence')
  const kinds = [
    'vm-create',
    'vm-spec',
    'vm-move',
    'reserve',
    'vm-restore',
    'vm-failover',
    'pair-set',
    'pair-take',
  ]
  const reasons = [
    'no-capacity',
    'no-hypervisor',
    'lacks-memory',
    'lacks-cpus',
    'lacks-disk',
    'no-label',
    'other-label',
  ]
  t.deepEqual([...refusals].sort(), [...kinds, ...reasons, 'sentence'].sort())
})
