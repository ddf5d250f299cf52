/**
 * Each planted bug applies to today's source. `npm run simulate -- planted` tests that each is found; the long tier only two that are found
 * within seconds, which test the planting itself.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { seek } from '../../../simulator/planted/cli.ts'
import { type Bug, BUGS, plant } from '../../../simulator/planted/planted.ts'
import { long } from '../../tier.ts'

const ROOT = join(import.meta.dirname, '../../..')
const source = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

for (const bug of BUGS) {
  test(`${bug.id} ${bug.name} applies`, (t) => {
    for (const file of Object.keys(bug.edits)) t.not(plant(bug, file, source(file)), source(file))
  })
}

test('an edit must apply exactly once', (t) => {
  const bug = { ...BUGS[0]!, edits: { 'a.ts': [['x', 'y']] as const } }
  t.throws(() => plant(bug, 'a.ts', 'nothing'), { message: /applies 0 times/ })
  t.throws(() => plant(bug, 'a.ts', 'x x'), { message: /applies 2 times/ })
  t.is(plant(bug, 'b.ts', 'x'), 'x')
})

test('an edit applies whatever the names and the line breaks are', (t) => {
  const bug = { ...BUGS[0]!, edits: { 'a.ts': [['if ($a.x > $b) $a.x = $b', '$a.x = `$1`']] as const } }
  t.is(plant(bug, 'a.ts', 'if (my.log.x > most)\n  my.log.x = most'), 'my.log.x = `$1`')
  t.throws(() => plant(bug, 'a.ts', 'if (my.log.x > most) other.x = most'), { message: /applies 0 times/ })
})

// Each runs a process with the bug and one without: 2 s of CPU.
for (const id of ['J4', 'J22']) {
  long(`${id} is found`, async (t) => {
    t.timeout(120_000)
    const { seeds, why } = await seek(BUGS.find((bug) => bug.id === id) as Bug, 10)
    t.true(seeds !== null && seeds >= 1 && seeds <= 10)
    t.not(why, '')
  })
}
