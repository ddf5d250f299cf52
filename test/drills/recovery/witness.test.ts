/** Both kinds of witness with real peers, as an operator sets them up. */
import { appendFileSync } from 'node:fs'
import test from 'ava'
import type { GroupView } from '../../../node/rpc/views.ts'
import { Mesh, must, until } from '../../e2e/support.ts'

const mesh = new Mesh()
test.after.always(() => mesh.close())

test('a site of two hosts gets a witness in another site, and then one on its LAN', async (t) => {
  t.timeout(240_000)
  const quay = await mesh.peer('quay', 'harbour')
  const heron = await mesh.peer('heron', 'harbour')
  const mast = await mesh.peer('mast', 'hill')
  const pebble = await mesh.peer('pebble', 'harbour', { driver: 'auto' })
  await mesh.form(quay, heron, mast)
  const voters = async (): Promise<string | undefined> =>
    (await mesh.ask<GroupView[]>(quay, 'raft.list'))
      .find(({ group }) => group === 'site/harbour')
      ?.voters.toSorted()
      .join(' ')

  const set = await mesh.godwit(mast, ['site', 'witness', 'harbour', 'mast'])
  t.regex(set.out, /mast +hill +alive +yes/, set.err)
  t.is(await voters(), 'heron mast quay')
  t.is((await mesh.godwit(heron, ['site', 'witness', 'harbour', 'mast', '--remove'])).code, 2)

  const { token } = await mesh.ask<{ token: string }>(quay, 'token.create', { expiryMs: 600_000 })
  const joined = await mesh.godwit(pebble, ['join', '--site', 'harbour', '--witness'], { input: token })
  t.regex(joined.err, /witness: true/)
  appendFileSync(pebble.config, 'witness: true\n')
  await mesh.up(pebble)
  await until('the site to need no other', async () => (await voters()) === 'heron pebble quay')
  await until('the list to show the witness', async () =>
    /pebble +harbour +alive, witness/.test((await mesh.godwit(quay, ['peer', 'list'])).out),
  )
  t.notRegex((await mesh.godwit(pebble, ['status', '-o', 'wide'])).out, /hypervisor|KVM/)

  must(await mesh.godwit(heron, ['site', 'witness', 'harbour', '--remove']))
  const shown = await mesh.godwit(mast, ['site', 'witness', 'harbour'])
  t.regex(shown.out, /pebble +harbour +alive +yes/, shown.err)
  t.notRegex(shown.out, /mast/)
})
