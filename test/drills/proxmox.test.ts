/** The example programs for Proxmox in a mesh of real peers, against stand-ins of its commands (proxmox-stand-in.sh). */
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { vmNamed } from '../e2e/guests.ts'
import { Mesh, must, type Peer, until } from '../e2e/support.ts'

const ROOT = join(import.meta.dirname, '../..')

for (const [program, kind] of [
  ['qm', 'qemu'],
  ['pct', 'lxc'],
] as const)
  test.serial(`${program} takes a guest over, resizes it, and migrates it`, async (t) => {
    t.timeout(600_000)
    const mesh = new Mesh()
    t.teardown(() => mesh.close())
    const cluster = join(mesh.folder, 'cluster')
    const bin = join(mesh.folder, 'bin')
    mkdirSync(bin)
    for (const name of [program, 'pvesh'])
      symlinkSync(join(ROOT, 'test/lab/proxmox-stand-in.sh'), join(bin, name))
    for (const node of ['pve1', 'pve2']) {
      const { config } = await mesh.peer(node, 'harbour', { driver: 'tcg', memoryMiB: 4_096 })
      const call = `PATH=${bin}:$PATH CLUSTER=${cluster} HOSTNAME=${node} exec ${ROOT}/docs/examples/runtimes/${program} "$@"`
      writeFileSync(join(bin, node), `#!/bin/sh\n${call}\n`, { mode: 0o755 })
      appendFileSync(config, `runtimes: { ${program}: ${join(bin, node)} }\n`)
      mkdirSync(join(cluster, node, kind), { recursive: true })
    }
    const [pve1] = mesh.peers as [Peer]
    const on = (node: string, file = ''): string => join(cluster, node, kind, '101', file)
    const valueOn = (node: string, file: string): string => readFileSync(on(node, file), 'utf8').trim()
    mkdirSync(on('pve1'))
    for (const [file, value] of Object.entries({ status: 'running', cores: '4', memory: '8192' }))
      writeFileSync(on('pve1', file), value)
    await mesh.form(...mesh.peers)
    const tried = (line: string) => mesh.godwit(pve1, line.split(' '))
    const runsOn = (node: string): Promise<void> =>
      until(`it to run on ${node}`, async () => {
        const vm = await vmNamed(mesh, pve1, 'web')
        return vm?.host === node && vm.state === 'running'
      })

    const create = `vm create web --runtime ${program} --setting vmid=101 --host pve1`
    await until('the runtime', async () => (await tried(`${create} --dry-run`)).code === 0)
    for (const line of [create, 'vm set web --memory 2GiB', 'vm restart web']) must(await tried(line))
    t.deepEqual([valueOn('pve1', 'memory'), valueOn('pve1', 'cores')], ['2048', '4'], 'only what was changed')

    writeFileSync(on('pve1', 'lock'), 'backup')
    t.regex(must(await tried('vm move web --to pve2 --dry-run')).out, /its driver program moves it/)
    t.regex((await tried('vm move web --to pve2')).err, /locked/)
    rmSync(on('pve1', 'lock'))
    await runsOn('pve1')
    writeFileSync(join(cluster, 'calls'), '')
    must(await tried('vm move web --to pve2'))
    await runsOn('pve2')
    t.false(existsSync(on('pve1')))
    t.notRegex(readFileSync(join(cluster, 'calls'), 'utf8'), /^\w+ (start|stop|shutdown) /m)

    // As if Proxmox had moved the workload without telling Godwit.
    renameSync(on('pve2'), on('pve1'))
    await until('its absence', async () => /is on pve1/.test((await tried('vm show web')).out))
    must(await tried('vm move web --to pve1'))
    await runsOn('pve1')
    must(await tried('vm stop web'))
    must(await tried('vm move web --to pve2'))
    must(await tried('vm delete web --yes'))
    t.is(valueOn('pve2', 'status'), 'stopped')
  })
