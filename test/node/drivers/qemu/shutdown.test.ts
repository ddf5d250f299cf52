import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import test from 'ava'
import { statFields } from '../../../../node/base/processes.ts'
import { shutDown } from '../../../../node/drivers/qemu/shutdown.ts'

const ROWS = [
  ['without an agent', undefined, ['system_powerdown']],
  ['whose agent obeys', 'obeys', ['guest-shutdown']],
  ['whose agent refuses', 'refuses', ['guest-shutdown', 'system_powerdown']],
] as const

for (const [what, agent, wanted] of ROWS)
  test(`a guest ${what} is shut down by ${wanted.at(-1)}`, async (t) => {
    const guest = spawn('sleep', ['60'])
    t.teardown(() => guest.kill())
    const pid = guest.pid ?? 0
    const asked = new Set<string>()
    const execute = async (command: string): Promise<unknown> => {
      if (command === 'query-chardev') return [{ label: 'agent0', 'frontend-open': agent !== undefined }]
      asked.add(command)
      if (command === 'guest-shutdown' && agent === 'refuses') throw new Error('disabled')
      return guest.kill()
    }
    const process = { pid, startTime: Number(statFields(readFileSync(`/proc/${pid}/stat`, 'latin1'))[19]) }
    t.true(
      await shutDown(30_000, {
        process,
        agent: { execute },
        qmp: () => ({ execute }),
        wakeUp: async () => {},
      }),
    )
    t.deepEqual([...asked], [...wanted])
  })
