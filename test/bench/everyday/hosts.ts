/** Copies of a VM's disks to another host beside `rsync`, which neither encrypts nor compresses, and to another pool beside `cp`. */
import { spawn } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Answer } from '../../../node/rpc/operations.ts'
import { freePorts, machinesIn, type Peer, until } from '../../e2e/support.ts'
import { type Part, type Rig, secondsOf, SLOW_MS } from './rig.ts'

async function overRsync(rig: Rig, must: number, aim: number) {
  const { folder } = rig.mesh
  const [port] = await freePorts(1)
  const config = join(folder, 'rsyncd.conf')
  writeFileSync(config, `[to]\npath = ${folder}\nread only = no\nuid = 0\ngid = 0\n`)
  const flags = ['--daemon', '--no-detach', '--address=127.0.0.1', `--port=${port}`, `--config=${config}`]
  const daemon = spawn('rsync', flags, { stdio: 'ignore' })
  const url = `rsync://127.0.0.1:${port}/to/`
  try {
    await until('rsync to listen', () => rig.plain(`rsync ${url}`).then(Boolean, () => false))
    const plain = await rig.plain(`rsync -S --fsync ${rig.source} ${url}x.raw`)
    return { plain, goals: { over_plain: { must, aim } } }
  } finally {
    daemon.kill()
    await rig.plain('rm -f x.raw')
  }
}

export const copies: Part = async (rig) => {
  const [quay, , mast] = await rig.form(['harbour/quay', 'harbour/heron', 'hill/mast'])
  await rig.usedVm(quay)
  const replicate = async (): Promise<void> => {
    await rig.type(quay, 'vm protect web --replica hill --rpo 1h')
    const isStored = async () => (await rig.mesh.ask<Answer<'replica.list'>>(mast, 'replica.list')).length > 0
    await until('the first replica', isStored, SLOW_MS)
  }
  await rig.time('first replica', replicate, await overRsync(rig, 2.8, 2))
  await rig.type(quay, 'vm protect web --off --yes')
  // The holder of the replica would otherwise be a second source.
  await rig.mesh.end(mast, 'SIGTERM')
  await rig.timeLine('first standby', quay, 'vm protect web --rpo 0', await overRsync(rig, 2, 1.2))
}

export const moves: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay', 'harbour/heron'])
  await rig.usedVm(quay)
  const stopS = await secondsOf(() => rig.type(quay, 'vm stop web'))
  await rig.type(quay, 'vm start web')
  await rig.booted(quay)
  await rig.rest()
  await rig.timeLine('cold move', quay, 'vm move web --to heron --mode cold', await overRsync(rig, 2.2, 1.5))
  await rig.booted(quay)
  const backS = await rig.timeLine('move back', quay, 'vm move web --to quay --mode cold')
  rig.add('move back, beyond the shutdown', 'command_s', backS - stopS, {
    goals: { command_s: { must: 3, aim: 1 } },
  })
  await rig.booted(quay)
  await rig.timeLine('live move to a former host', quay, 'vm move web --to heron --mode live')
}

export const pool: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'], { pools: ['bulk'] })
  await rig.usedVm(quay)
  const plain = await rig.plain(`cp --sparse=always ${rig.source} x.raw; sync x.raw`)
  const restart = await restarted(rig, quay, 'vm restart')
  const change = await restarted(rig, quay, 'change of pool', 'vm set web --pool bulk')
  const goals = { over_plain: { must: 1.5, aim: 1.1 }, outage_s: { must: 1.5, aim: 0.5 } }
  const name = 'change of pool, beyond a restart'
  rig.add(name, 'over_plain', (change.seconds - restart.seconds) / plain, { goals })
  rig.add(name, 'outage_s', change.outageS - restart.outageS, { goals })
}

/** Restarts `web`. Its outage lasts from the end of its QEMU until the prompt, at which the next QEMU runs. */
async function restarted(rig: Rig, quay: Peer, operation: string, before?: string) {
  await rig.booted(quay)
  const pid = (await machinesIn(quay.folder))[0]?.guest.pid
  let outageS = 0
  const seconds = await rig.time(operation, async () => {
    if (before !== undefined) await rig.type(quay, before)
    const restart = rig.type(quay, 'vm restart web')
    while (existsSync(`/proc/${pid}`)) await Promise.race([restart, sleep(10)])
    outageS = await secondsOf(() => restart)
  })
  return { seconds, outageS }
}
