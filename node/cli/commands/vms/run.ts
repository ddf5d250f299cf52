/** `run`: `vm create` with the flags of a container. */
import { CONTAINER } from '../../../vm/runtimes.ts'
import type { Command } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { readText } from '../../input/text-input.ts'
import { CONTAINER_FLAGS, containerOf } from './container-flags.ts'
import { commonKeys, create, VM_CREATED, vmCreate } from './vm-create.ts'
import { MACHINE_FLAGS, nicsOf, reserveOf, withForwards } from './vm-flags.ts'
import { volumeOf } from './volume-flag.ts'

/**
 * The flags of `vm create` that `run` does not inherit, because they do not apply to a container or have another
 * meaning there.
 */
const OF_VMS =
  /--(no-)?(file|template|param|image|disk|disk-size|cdrom|runtime|setting|boot|watchdog|cpu-model|machine|firmware|user-data|raw-user-data|ssh-key|bus|os|tpm|secure-boot|uuid|freeze)( |$)/

export const RUN: Command = {
  name: 'run',
  group: 'Run workloads',
  guesses: ['vm run'],
  summary: 'Create a container from an image, and start it',
  about:
    'It is listed with the VMs, and the vm commands work on it. Without --nic it gets a NIC of kind user; `--nic none` gives it none. ' +
    'Keep data in volumes: another image discards all other changes.',
  arguments: [
    { name: 'name', summary: 'name of the container, unique among the VMs of its site' },
    { name: 'command', summary: "instead of the image's command", rest: true, optional: true },
  ],
  options: [
    {
      flags: '--image <image>',
      summary: 'an image of the mesh, or else of a registry: nginx, ghcr.io/owner/app:2',
      complete: 'image',
    },
    ...CONTAINER_FLAGS,
    MACHINE_FLAGS.reserveMemory,
    MACHINE_FLAGS.reserveCpus,
    {
      flags: '--env-file <file>',
      summary: 'lines of NAME=value, which only its host keeps: for passwords',
      repeat: true,
      file: 'read',
    },
    { flags: '--disk-size <size>', summary: 'room for what it writes outside its volumes: 10GiB' },
    ...(vmCreate.options ?? []).filter(({ flags }) => !OF_VMS.test(flags)),
  ],
  examples: [
    ['run web --image nginx -p 8080:80', 'from Docker Hub, at port 8080 of its host'],
    ['run web --image nginx --isolation vm', 'as a small VM, which moves live; after godwit image kernel'],
    [
      'run db --image postgres --env-file db.env --volume data:/var/lib/postgresql --nic shop',
      'on a network, with a volume',
    ],
    ['run tool --image debian -- sleep infinity', 'with another command'],
  ],
  ending: VM_CREATED,
  timeout: '10m',
  run: async (session) => create(session, await specOf(session)),
}

async function specOf(session: Session): Promise<object> {
  const name = session.word('name')
  const typed =
    session.text('image') ??
    usage('--image is missing: the name comes first', 'godwit run NAME --image IMAGE')
  const image = (await import('../../registry-images.ts')).nameInMesh(typed)
  // Docker's `-v data:/srv` would be read as --verbose, followed by the container's command. A URL is no such mount.
  if (session.has('verbose') && /^[^\s:]+:\/(?!\/)/.test(session.names[0] ?? ''))
    usage('-v means --verbose; did you mean --volume or --folder?', 'godwit run --help')
  const size = session.text('diskSize')
  const cards = session.list('nic').join() === 'none' ? [] : (nicsOf(session) ?? [{ kind: 'user' } as const])
  if (cards.length === 0 && session.list('forward').length > 0)
    usage('--forward needs a NIC: leave out --nic none')
  return {
    ...(await commonKeys(session, withForwards(cards, session.list('forward')))),
    name,
    runtime: CONTAINER,
    reserve: await reserveOf(session),
    container: containerOf(session, session.names),
    cloudInit: await privateVariables(session),
    disks: [{ image }, ...(size === undefined ? [] : [{ size }]), ...session.list('volume').map(volumeOf)],
  }
}

async function privateVariables(session: Session): Promise<{ userData: string } | undefined> {
  const files = session.list('envFile')
  if (files.length === 0) return undefined
  const { envFileFault } = await import('../../../vm/containers/env-file.ts')
  const texts = files.map((file) => {
    const text = readText(session.io, file)
    const fault = envFileFault(text)
    return fault === undefined ? text : usage(`${file}: ${fault}`)
  })
  return { userData: texts.join('\n') }
}
