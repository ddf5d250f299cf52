/** Nothing starts a VM that is barred. test/drills/access/laptop.test.ts has the transfer that bars one. */
import test from 'ava'
import { simulated } from '../../../pairs/simulated.ts'

test('a bar holds through a restore, a move and a power cut, and a copy does not inherit it', (t) =>
  simulated(async (stage) => {
    const type = (line: string) => stage.type({ peer: 'harbour-1' }, line.split(' '))
    const run = async (...lines: string[]): Promise<void> => {
      for (const line of lines) {
        const { code, err } = await type(line)
        t.is(code, 0, `${line}\n${err}`)
      }
    }
    const guests = (): number =>
      stage.cluster.hosts.reduce((sum, { hypervisor }) => sum + hypervisor.host.guests.size, 0)
    await run('vm create till --image guest --host harbour-2', 'vm snapshot create till before')
    t.regex((await type('vm set till --barred sold')).err, /till is running; it cannot be barred/)
    await run(
      'vm stop till',
      'vm set till --barred sold',
      'vm snapshot restore till before --yes',
      'vm move till --to harbour-3',
    )
    const host = stage.cluster.host('harbour-3')
    host.cutPower()
    host.start()
    await stage.linger()
    for (const line of ['vm start till', 'vm restart till', 'vm start till --force --yes'])
      await stage.until(line, async () =>
        /barred from starting: sold\n.*--no-barred/.test((await type(line)).err),
      )
    t.is(guests(), 0)
    t.regex(
      (await type('vm create other --image guest --barred sold')).err,
      /the spec bars other from starting/,
    )
    await run('vm copy till copy', 'vm set till --no-barred', 'vm start till')
    t.is(guests(), 2)
  }))

test('a VM does not wait for one that is barred', (t) =>
  simulated(async (stage) => {
    const app = JSON.stringify({ name: 'app', disks: [{ image: 'guest' }], dependsOn: ['db'] })
    for (const line of [
      'vm create db --image guest --no-start',
      'vm set db --barred sold',
      'vm create -f - --timeout 30s',
    ]) {
      const { code, err } = await stage.type({ peer: 'harbour-1' }, line.split(' '), app)
      t.is(code, 0, `${line}\n${err}`)
    }
    t.regex(
      (await stage.type({ peer: 'harbour-1' }, ['vm', 'list'])).out,
      /^db .* it is barred from starting: sold/m,
    )
  }))
