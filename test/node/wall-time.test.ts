import { execFileSync } from 'node:child_process'
import test from 'ava'

const SOURCE = import.meta.resolve('../../node/base/config/wall-time.ts')
const SCRIPT = `
  const { wallTimeIn } = await import(process.argv[1])
  const times = Array.from({ length: 400 }, (_, n) => Date.parse('2027-03-25') + n * 47 * 60_000)
  console.log(JSON.stringify(['', process.env.TZ].map((zone) => times.map(wallTimeIn(zone)))))`

for (const TZ of ['Europe/Berlin', 'Australia/Lord_Howe'])
  test(`a host in ${TZ} has the time of that zone, also when its clocks change`, (t) => {
    const [own, named] = JSON.parse(
      execFileSync(process.execPath, ['-e', SCRIPT, SOURCE], { env: { TZ }, encoding: 'utf8' }),
    )
    t.deepEqual(own, named)
  })
