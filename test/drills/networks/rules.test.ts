/** Rules with real peers, through the command line. */
import { appendFileSync } from 'node:fs'
import type { GroupView } from '../../../node/rpc/views.ts'
import { Mesh, type Peer, until } from '../../e2e/support.ts'
import { long } from '../../tier.ts'

long('labels, rules, explanations and the move of a group', async (t) => {
  const mesh = new Mesh()
  t.timeout(480_000)
  t.teardown(() => mesh.close())
  const quay = await mesh.peer('quay', 'harbour', { driver: 'tcg' })
  const heron = await mesh.peer('heron', 'harbour', { driver: 'tcg' })
  const mast = await mesh.peer('mast', 'hill', { driver: 'tcg' })
  await mesh.form(quay, heron, mast)
  const type = async (peer: Peer, line: string, exit = 0, input = ''): Promise<string> => {
    const { code, err, out } = await mesh.godwit(peer, line.split(' '), { input })
    t.is(code, exit, `${line}: ${err}`)
    return out + err
  }
  const create = (name: string, rules: string): string =>
    `vm create ${name} --disk 1MiB --memory 32 --no-start ${rules}`
  await until(
    'the site has rules',
    async () => (await mesh.try(quay, 'peer.label', { name: 'heron', set: { rack: '1' } })).ok,
  )
  t.regex(await type(mast, 'peer label heron disk=ssd device/dongle=yes'), /disk=ssd/)
  t.regex(
    await type(
      heron,
      create(
        'a',
        `--require disk=ssd --require device(dongle) --require arch=${process.arch} --require !kvm --require rtt(hill)<5s --together shop`,
      ),
    ),
    /heron/,
  )
  t.regex(
    await type(heron, create('b', '--together shop --apart dns,by=site --prefer disk=ssd,weight=-20')),
    /heron/,
  )
  t.regex(await type(quay, create('c', '--require disk=ssd --require disk=hdd'), 2), /contradict/)
  t.regex(await type(quay, 'vm set b --require disk=hdd', 2), /of b and "disk=ssd" of a/)
  t.regex(await type(mast, 'vm explain b'), /heron \* +chosen .*disk=ssd: -20\nquay +excluded/)
  t.regex(
    await type(
      quay,
      'vm explain -f -',
      0,
      'name: c\nmemory: 32\ndisks: [{size: 1}]\nplacement: {require: [rack = 1]}',
    ),
    /heron +chosen/,
  )
  t.regex(await type(quay, 'peer label heron disk-'), /warning: a breaks a rule/)
  t.regex(await type(mast, 'vm show a'), /broken-rule/)
  t.regex(await type(quay, 'status'), /a breaks a rule/)
  await type(quay, 'vm set a --require none --other-sites')
  t.regex(await type(quay, 'vm move a --to quay', 4), /godwit vm move a b --to quay/)
  await type(quay, 'vm move a b --to quay --dry-run')
  await type(mast, 'vm move a b --to quay')
  await type(quay, 'peer drain quay --move-vms --dry-run')
  await type(quay, 'peer drain quay --move-vms')
  await type(quay, 'peer drain quay --undo')
  t.regex(await type(mast, 'vm set a --require host=quay'), /warning: a breaks a rule/)
  await type(quay, 'rebalance')
  t.regex(await type(quay, 'vm explain b'), /quay \* +chosen/)
  await mesh.end(heron, 'SIGTERM')
  appendFileSync(heron.config, 'labels: { rack: "7" }\n')
  await mesh.up(heron)
  await until('the configured label counts', async () =>
    (await type(heron, 'peer label self')).includes('rack=7'),
  )
  t.regex(await type(quay, 'peer label heron'), /device\/dongle=yes/)
  // Harbour has the mesh's majority, whoever leads, unless mast is the only voter.
  const groups = await mesh.ask<GroupView[]>(mast, 'raft.list')
  const isDecidedAtHill = groups.find(({ group }) => group === 'mesh')?.voters.join() === 'mast'
  await Promise.all((isDecidedAtHill ? [mast] : [quay, heron]).map((peer) => mesh.kill(peer)))
  // A leader that has just restarted needs a moment to tell that the mesh has no majority.
  await until('a refusal that names the mesh', async () =>
    (await type(isDecidedAtHill ? quay : mast, create('c', '--apart ntp,by=site'), 4)).includes('group mesh'),
  )
})
