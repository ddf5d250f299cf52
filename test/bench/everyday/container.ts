/** The start of a container that exists, until the prompt, beside Podman's. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { useOwnGroups } from '../../lab/control-groups.ts'
import type { Part, Rig } from './rig.ts'

const COMMAND = 'trap "exit 0" TERM PWR INT 37; sleep 100000 & wait'

export const container: Part = async (rig) => {
  useOwnGroups()
  const [quay] = await rig.form(['harbour/quay'])
  await rig.plain(`mkdir -p root/{bin,dev,proc,sys,etc} podman; cp /bin/busybox root/bin
    for name in sh sleep; do ln -s busybox root/bin/$name; done; tar -C root -cf root.tar .`)
  await rig.type(quay, 'image import app rootfs:@/root.tar')
  await rig.type(quay, 'run app --image app --nic none --entrypoint sh -- -c', COMMAND)
  await rig.type(quay, 'vm stop app')
  const plain = await podmanStart(rig)
  await rig.rest()
  const goals = { command_s: { must: 0.75, aim: 0.6 } }
  await rig.timeLine('container start', quay, 'vm start app', { plain, goals, at: 'tiny' })
}

async function podmanStart(rig: Rig): Promise<number> {
  const script = join(import.meta.dirname, '../../lab/runtime-host.sh')
  const host = spawn('bash', [script, 'podman', join(rig.mesh.folder, 'podman')], {
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  const ended = once(host, 'close')
  try {
    await Promise.race([once(host.stdout, 'data'), ended])
    await rig.plain(`podman/inside podman create --name app localhost/tiny sh -c '${COMMAND}'`)
    return await rig.plain('podman/inside podman start app')
  } finally {
    host.stdin.end()
    await ended
  }
}
