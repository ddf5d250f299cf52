/** `godwit peer restart` that is killed, as by a reboot: real processes. `npm run test:drills`. */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import type { PeerView } from '../../node/rpc/views.ts'
import { Mesh, until } from '../e2e/support.ts'

const long = process.env['GODWIT_LONG'] === '1' ? test.serial : test.serial.skip

long('a peer whose restart was killed has votes and VMs again soon after', async (t) => {
  t.timeout(120_000)
  const mesh = new Mesh()
  t.teardown(() => mesh.close())
  const crane = await mesh.peer('crane', 'harbour')
  await mesh.form(crane)
  const isDrained = async (): Promise<boolean> =>
    (await mesh.ask<PeerView[]>(crane, 'peer.list')).some(({ draining }) => draining)

  const flag = join(mesh.folder, 'runs')
  const script = 'touch "$0"; while [ -e "$0" ]; do sleep 0.2; done'
  const killed = Promise.withResolvers<void>()
  const typed = mesh.godwit(crane, ['peer', 'restart', '--', 'sh', '-c', script, flag], {
    onStart: (child) => {
      child.once('exit', () => killed.resolve())
      void until('the command to run', () => existsSync(flag))
        .then(async () => t.true(await isDrained()))
        .then(() => child.kill('SIGKILL'))
    },
  })
  await killed.promise
  // What it had started goes on, and ends with its standard error.
  rmSync(flag)
  t.is((await typed).code, 137)
  await until('the turn to end', async () => !(await isDrained()))
  t.false(existsSync(join(crane.folder, 'restart.json')))
})
