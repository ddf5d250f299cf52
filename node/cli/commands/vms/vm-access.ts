/** Commands that access a guest: `vm console`, `vm exec`, `vm cp`, `vm ssh`, `vm forward` and `vm logs`. */
import { clean } from '../../../base/text.ts'
import { type Command, instead } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { VM } from '../arguments.ts'
import { SIDECAR_FLAG } from './container-flags.ts'
import { humanBytes } from '../../../../protocols/wording/amounts.ts'

export const VM_ACCESS_COMMANDS: readonly Command[] = [
  {
    name: 'vm console',
    group: 'Get in',
    summary: "Type and read on a VM's serial console, wherever it runs",
    about:
      'Ctrl-] leaves, and the VM goes on. Several people may watch; the first one types, until it leaves or another takes over. ' +
      'Between pipes, standard input is typed, and the command ends when the guest is silent for 2 s after that. It fails if another person types.',
    arguments: [VM],
    options: [
      { flags: '--take', summary: 'type instead of the person who does' },
      { flags: '--watch-only', summary: 'only read' },
      { flags: '--vnc', summary: 'open a port on this machine for a VNC viewer, which shows the screen' },
    ],
    examples: [
      ['vm console web', 'log in on the serial console'],
      ['vm console web --take', 'when somebody else types'],
      ['vm console web --vnc', 'the screen, as for an installer; Ctrl-C ends it'],
    ],
    timeout: '30s',
    run: async (session) =>
      session.has('vnc')
        ? (await import('../../guest/screen.ts')).runScreen(session)
        : (await import('../../guest/console.ts')).runConsole(session),
  },
  {
    name: 'vm exec',
    group: 'Get in',
    summary: 'Run a command in a VM, through its QEMU guest agent',
    about:
      "Prints what the command prints once it has ended, and exits with its status. A single word with blanks is a line for the guest's " +
      'shell. The guest needs the package qemu-guest-agent.',
    arguments: [
      VM,
      { name: 'command', summary: 'a program and its arguments, or a line for the shell', rest: true },
    ],
    options: [SIDECAR_FLAG],
    examples: [
      ['vm exec web -- uptime', 'how long it runs'],
      ["vm exec web 'df -h | tail -n 3'", 'a line for the shell'],
    ],
    timeout: '1h',
    run: async (session) => (await import('../../guest/exec.ts')).runExec(session, session.names),
  },
  {
    name: 'vm cp',
    group: 'Get in',
    summary: 'Copy files into or out of a container and its volumes',
    about:
      'The container may run or be off; one that is off also takes files where it can only read. A folder goes into a folder that exists, ' +
      "and `FOLDER/.` means its content. Files that go in belong to the container's user.",
    arguments: [
      { name: 'from', summary: 'a file or folder of this machine, or NAME:/PATH', file: 'local-or-guest' },
      { name: 'to', summary: 'NAME:/PATH, or a file or folder of this machine', file: 'local-or-guest' },
    ],
    options: [
      SIDECAR_FLAG,
      { flags: '-a, --archive', summary: 'keep the owners of the files, by their numbers' },
    ],
    examples: [
      ['vm cp ./html/. web:/var/www/html', 'fill a volume'],
      ['vm cp web:/etc/nginx/nginx.conf .', 'fetch a file'],
    ],
    ending: instead<{ path: string; bytes: number }>(
      ({ bytes, path }) => `copied ${humanBytes(bytes)} to ${path}`,
    ),
    timeout: '24h',
    run: async (session) => (await import('../../guest/copy.ts')).runCopy(session),
  },
  {
    name: 'vm ssh',
    group: 'Get in',
    summary: 'Log in to a VM with ssh, wherever it runs',
    about:
      "Runs this machine's ssh over the connections of the mesh, and exits with its status. The guest needs an SSH server and a NIC " +
      'of any kind. Its host key stays known when it moves. It waits for a guest that was just started. A VM from the catalog ' +
      'that was created without --user-data needs neither a user name nor a key of yours. Options of ssh follow `--`.',
    arguments: [
      { ...VM, summary: 'the VM, or USER@VM' },
      { name: 'command', summary: 'options of ssh, and a command', rest: true, optional: true },
    ],
    examples: [
      ['vm ssh web', 'a shell, as the user of its catalog image, or else under your own user name'],
      ['vm ssh debian@web -- -i key uptime', 'a command, as another user and with that key'],
    ],
    timeout: '30s',
    run: async (session) => (await import('../../guest/ssh.ts')).runSsh(session),
  },
  {
    name: 'vm forward',
    group: 'Get in',
    summary: 'Forward a port of this machine to a TCP port of a VM, until Ctrl-C',
    about:
      'Prints the address that it listens on. The data goes over the connections of the mesh, so the VM needs no published port. ' +
      'A move ends open connections, and new ones reach the VM on its new host.',
    arguments: [
      VM,
      { name: 'port', summary: 'a port of the guest, or LOCAL:PORT; LOCAL 0 takes a free port' },
    ],
    options: [
      { flags: '--address <address>', summary: 'listen on this address', otherwise: '127.0.0.1' },
      { flags: '--stdio', summary: 'carry one connection over standard input and output, as a ProxyCommand' },
    ],
    examples: [
      ['vm forward web 5432', 'its database at 127.0.0.1:5432'],
      ['vm forward web 8080:80', 'its port 80 at 127.0.0.1:8080'],
    ],
    timeout: '30s',
    run: async (session) => (await import('../../guest/forward.ts')).runForward(session),
  },
  {
    name: 'vm logs',
    group: 'Look',
    summary: "Show the last lines of a VM's serial console",
    arguments: [VM],
    options: [
      { flags: '-n, --lines <count>', summary: 'number of lines, up to 1000', otherwise: '100' },
      {
        flags: '-f, --follow',
        summary: 'go on with what the guest writes, also when it moves, until Ctrl-C',
      },
    ],
    examples: [
      ['vm logs web --lines 20', 'the last 20 lines'],
      ['vm logs web -f', 'these and all that follow'],
    ],
    timeout: '15s',
    run: logs,
  },
]

async function logs(session: Session): Promise<number> {
  const count = session.text('lines') ?? '100'
  if (!/^\d{1,4}$/.test(count)) usage(`--lines ${count}: write a number from 1 to 1000`)
  if (session.has('follow')) return (await import('../../guest/logs.ts')).followLogs(session, Number(count))
  const name = session.word('vm')
  const answered = await session.ask('vm.logs', { name, lines: Number(count) })
  const { lines } = answered.value
  if (lines.length === 0) session.note(`${name} has printed nothing there. Its state: godwit vm show ${name}`)
  // A terminal would execute control characters that a guest writes.
  if (session.isText) session.io.out(lines.map((line) => `${clean(line)}\n`).join(''))
  else await session.show('log', answered)
  return 0
}
