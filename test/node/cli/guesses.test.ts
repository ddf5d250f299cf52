/** What the command line answers to a wrong guess, and whether its own advice and examples can be typed. */
import test from 'ava'
import { GLOBAL_OPTIONS, longOf, optionsOf } from '../../../node/cli/command.ts'
import { COMMANDS } from '../../../node/cli/commands.ts'
import { COMMAND_GUESSES, FLAG_GUESSES, WORD_GUESSES } from '../../../node/cli/guesses.ts'
import { TASKS } from '../../../node/cli/help.ts'
import { runCli } from '../../../node/cli/program.ts'
import { nameInMesh } from '../../../node/cli/registry-images.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { fakeIo, jobView, refusing, served, type } from './support.ts'

async function typed(line: string) {
  const io = fakeIo()
  const exit = await runCli([...line.split(' '), '--socket', '/nonexistent/control.sock'], io)
  return { ...io, exit }
}

const GUESSES = {
  'vm create web --net0 virtio,bridge=vmbr0': '--nic',
  'vm create web --network lan': '--nic',
  'vm create web --bridge br0': '--nic bridge=NAME',
  'network attach br0 web': 'vm set --nic',
  'domifaddr web': 'vm show',
  'vm ip web': 'vm show',
  'launch debian:13 web': 'vm create',
  'vm create web --cores 2': '--cpus',
  'vm create web -memory 2048': '--memory',
  'vm create web -m 2G': '--memory',
  'vm create web --memroy 2G': '--memory',
  'vm create web --iso a.iso': '--cdrom',
  'vm create web --ide2 a.iso': '--cdrom',
  'image upload a.iso': 'image import',
  'vm eject web': 'vm set --eject',
  'change-media web': 'vm set --cdrom',
  'vm vnc web': 'vm console --vnc',
  'ssh web': 'vm ssh',
  'shell web': 'vm ssh',
  'vm create web --sshkeys a.pub': '--ssh-key',
  'vm set web --raw-user-data a': '--user-data or vm create --raw-user-data',
  'vm set web --disk 5G': '--add-disk or --disk-size',
  'vm set web --scsi1 local:5': '--add-disk',
  'vm create web --add-disk 5G': 'vm set --add-disk',
  'attach-disk web': 'vm set --add-disk',
  'vm resize web': 'vm set --disk-size',
  'config device add web': 'vm set --add-disk',
  'volume attach data web': 'vm set --volume',
  'vzdump web': 'vm backup',
  'backup web': 'vm backup',
  'backup create web': 'vm backup',
  'vm backup web --keep-daily 7': '--keep',
  'vm backup web --schedule daily': '--every',
  'vm backup web -r /srv': '--to',
  snapshots: 'backup list',
  'backup forget': 'backup prune',
  'backup check': 'backup verify',
  'backup mount /srv': 'vm files --from',
  'backup restore /srv web --include /etc': 'vm files --from',
  'run web --publish 80:80': '--forward',
  'run -d web': '--detach',
  'run web --image nginx -v data:/srv': '--volume or --folder',
  'container run nginx': 'run',
  'container ls': 'vm list',
  ps: 'vm list',
  'pull nginx': 'image import',
  'vm logs web --tail 5': '--lines',
  'cluster evacuate heron': 'peer drain --move-vms',
  'node maintenance heron': 'peer drain --move-vms',
  'host list': 'peer list',
  'drain heron': 'peer drain',
  'vm migrate web --online': '--mode live',
  'vm move web --target heron': '--to',
  'vm set web --host heron': 'vm move',
  'vm stop web --force': '--kill',
  'destroy web': 'vm delete or vm stop --kill',
  'snapshot web noon': 'vm snapshot create',
  'alert add mail': 'alert test',
  'init --mail-to a@example.org': '--alerts-mail-to',
  uninstall: 'leave',
  'mesh leave': 'leave',
  'imgae lsit': 'image list',
}

test('a guess gets the nearest right command or flag, and no list', async (t) => {
  const answers: Record<string, string> = {}
  for (const line of Object.keys(GUESSES)) {
    const { exit, stderr } = await typed(line)
    t.is(exit, 2, line)
    answers[line] = /did you mean (.*)\?\n/.exec(stderr)?.[1] ?? stderr
  }
  t.deepEqual(answers, GUESSES)
})

for (const [line, said] of Object.entries({
  'image export a b --skip-damaged=no': /--skip-damaged takes no value: write it alone, or leave it out/,
  'vm set web --tpm=0': /or write --no-tpm/,
  'run --name web nginx': /write the name as an argument/,
  'vm list --peer quay': /try: godwit --peer NAME vm list/,
  'vm move web heron --mode lvie': /Did you mean live\?/,
  'vm create debian:13 web': /for example: godwit vm create web --image debian:13/,
  'login quay -xSECRET': /unknown option -x\n/,
  'vm set web --frobnicate': /unknown option --frobnicate\n/,
}))
  test(`godwit ${line}`, async (t) => t.regex((await typed(line)).stderr, said))

test('every suggestion and task names commands and flags that exist', (t) => {
  const tables = [COMMAND_GUESSES, WORD_GUESSES, FLAG_GUESSES].flatMap((table) => Object.keys(table))
  const exists = (line: string): boolean =>
    COMMANDS.some((command) => {
      const words = line.replace(/ ?--.*/, '')
      const flags = ['--help', ...[...optionsOf(command), ...GLOBAL_OPTIONS].map(longOf)]
      const isNamed =
        words === '' || ` ${command.name} `.includes(` ${words} `) || line.startsWith(`${command.name} `)
      return isNamed && (line.match(/--\S+/g) ?? []).every((flag) => flags.includes(flag))
    })
  t.deepEqual(
    [...tables, ...TASKS.map(([line]) => line)].filter((line) => !exists(line)),
    [],
  )
})

test('help begins with the examples and the common flags', async (t) => {
  const { stdout } = await typed('vm create --help')
  t.regex(
    stdout,
    /^Usage: .*\n\n.*\n\nExamples:\n[^]*\nOptions:[^]* --memory <[^]*\nHardware:[^]* --barred </,
  )
  t.regex((await typed('help --all')).stdout, /Common tasks:/)
  t.notRegex((await typed('help init --all')).stdout, /(?<!listen|announce) <multiaddr>/)
})

test('run imports an image from its registry only if no site can have it', async (t) => {
  const run = async (image: string, isSilent = false) => {
    const missing = { code: 'NOT_FOUND', what: 'image', name: nameInMesh(image) } as const
    const peer = await served({
      'vm.create': (_: never, call: number) =>
        call === 1 ? failed(missing) : ok({ id: 'id', name: 'web', host: 'crane', epoch: '1.1' }),
      'image.plan': refusing(isSilent ? { code: 'PEER_UNREACHABLE', peer: 'mast', afterMs: 1 } : missing),
      'job.show': { ...jobView, kind: 'image-import', state: 'done' },
    })
    t.teardown(peer.end)
    const { exit } = await type(peer, ['run', 'web', '--image', image, '-p', '8080:80', '--no-start'])
    return { exit, imported: peer.peer.asked.find(({ method }) => method === 'image.import')?.params }
  }
  t.like(await run('nginx'), { exit: 0, imported: { name: 'nginx', path: 'docker://nginx' } })
  t.like(await run('nginx:1.27', true), { exit: 0, imported: { path: 'docker://nginx:1.27' } })
  t.like(await run('nginx', true), { exit: 8, imported: undefined })
  t.like(await run('hill/app'), { exit: 8, imported: undefined })
  t.not(nameInMesh('example.org/a/app'), nameInMesh('example.org/b/app'))
})
