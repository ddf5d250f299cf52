/** `up`, configuration, completion and help. */
import { CONFIG_KEYS } from '../../base/config/config-keys.ts'
import { redacted } from '../../base/secrets.ts'
import { VERSION } from '../../base/version.ts'
import type { Command } from '../command.ts'
import { CONFIG_OPTIONS } from '../config-options.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'
import type { Log } from '../../base/log.ts'
import { scriptOf, SHELLS } from '../completion/shells.ts'
import { exit } from '../../../protocols/exit.ts'
import { must } from '../../../protocols/outcome.ts'

export const UP: Command = {
  name: 'up',
  group: 'Hosts and sites',
  worksOn: 'the host whose peer it runs',
  summary: 'Run the peer in the foreground',
  about:
    'SIGTERM and Ctrl-C stop the peer within 20 s. Its VMs keep running, and the next `godwit up` manages them again. ' +
    'On a host without a mesh it first joins with the file token in /etc/godwit/join, or on a volume labelled GODWIT.',
  options: CONFIG_OPTIONS,
  examples: [
    ['up', 'with the configuration file, or with the defaults'],
    ['up --config /etc/godwit/config.yaml --log-level debug', 'with another file and a detailed log'],
  ],
  run: runPeer,
}

export const TOOL_COMMANDS: readonly Command[] = [
  {
    name: 'config show',
    guesses: ['config set', 'config edit', 'config get'],
    worksOn: 'the configuration of a host',
    summary: 'Show the configuration that `godwit up` would use',
    options: [
      { flags: '--origin', summary: 'show where each value comes from: flag, env, file or default' },
      ...CONFIG_OPTIONS,
    ],
    examples: [
      ['config show --origin', 'each key with its value and origin'],
      ['config show -o json', 'as JSON'],
    ],
    run: showConfig,
  },
  {
    name: 'config validate',
    summary: 'Check a configuration file',
    arguments: [
      {
        name: 'file',
        summary: 'file to check; without it, the file that `godwit up` would read',
        optional: true,
        file: 'read',
      },
    ],
    examples: [['config validate ./config.yaml', 'name the line, column and key of the first mistake']],
    run: validate,
  },
  {
    name: 'version',
    group: 'Tools',
    isLocal: true,
    summary: 'Show the version of this program',
    examples: [['version', 'with the version of Node']],
    async run(session) {
      const node = process.versions.node
      if (session.output.format === 'table') session.io.out(`godwit ${VERSION} (Node ${node})\n`)
      else await session.showItem('version', { version: VERSION, node })
      return 0
    },
  },
  {
    name: 'completion',
    group: 'Tools',
    isLocal: true,
    summary: 'Print the completion script for a shell',
    arguments: [{ name: 'shell', summary: SHELLS.join(', '), complete: SHELLS }],
    examples: [
      ['completion bash > /etc/bash_completion.d/godwit', 'for bash'],
      ['completion zsh > "${fpath[1]}/_godwit"', 'for zsh'],
      ['completion fish > ~/.config/fish/completions/godwit.fish', 'for fish'],
    ],
    run(session) {
      const shell = SHELLS.find((each) => each === session.word('shell'))
      if (shell === undefined)
        return usage(`no completion for ${session.word('shell')}; use ${SHELLS.join(', ')}`)
      session.io.out(scriptOf(shell))
      return Promise.resolve(0)
    },
  },
  {
    name: 'help',
    group: 'Tools',
    isLocal: true,
    summary: 'Show help for a command; with --json, all commands as data',
    arguments: [
      { name: 'noun', summary: 'a command, or its first word', optional: true },
      { name: 'verb', summary: 'its second word', optional: true },
    ],
    options: [{ flags: '--all', summary: 'leave nothing out: every command, or every option of a command' }],
    examples: [
      ['help vm create', 'the same as vm create --help'],
      ['help --all', 'every command, the shared options and the exit statuses'],
      ['help --json', 'every command with its arguments and options'],
    ],
    // This does nothing, because program.ts prints the help from the parser.
    run: () => Promise.resolve(0),
  },
]

/**
 * The size of libuv's thread pool on a host with storage pools. A call on a storage pool that hangs blocks its thread,
 * and the Raft logs must still get a thread.
 */
const POOL_THREADS = 128

async function runPeer(session: Session): Promise<number> {
  let read = await session.readConfig()
  const { openLog } = await import('../../base/log.ts')
  const stopped = session.io.stopped()
  const { holdMount, waitForFolder } = await import('../../cluster/data-folder/mount-wait.ts')
  const found = await waitForFolder(read.config, openLog(read.config.log.level), stopped)
  if (found === 'stopped') return 0
  // The default capacity is the size of the data folder's file system, which was not mounted before.
  if (found === 'waited') read = await session.readConfig()
  const { mayHaveJoinFiles } = await import('../boxes/join-files.ts')
  if (await mayHaveJoinFiles(read.config.joinDir)) {
    const { joinAtFirstBoot } = await import('../boxes/first-boot.ts')
    if (!(await joinAtFirstBoot(session, openLog(read.config.log.level), stopped))) return 0
    read = await session.readConfig()
  }
  const { config } = read
  // The process executes itself again with UV_THREADPOOL_SIZE set, because libuv reads that variable long before the
  // configuration is known.
  if (Object.keys(config.pools).length > 0 && !('UV_THREADPOOL_SIZE' in process.env)) {
    const env = { MALLOC_ARENA_MAX: '2', ...process.env, UV_THREADPOOL_SIZE: String(POOL_THREADS) }
    process.execve?.(
      process.execPath,
      [process.execPath, ...process.execArgv, '--', ...process.argv.slice(1)],
      env,
    )
  }
  // The variables for alert targets are removed, because they hold secrets that QEMU and every other child process
  // would inherit.
  for (const name of Object.keys(process.env)) if (name.startsWith('GODWIT_ALERTS_')) delete process.env[name]
  const { up } = await import('../../peer.ts')
  const log = openLog(config.log.level)
  const { hideSecretFiles } = await import('../config-secrets.ts')
  hideSecretFiles(read, log)
  const { publishLocation } = await import('../socket-path.ts')
  publishLocation(read, session.io.env, log)
  const { noteCrash } = await import('../../cluster/data-folder/crash-file.ts')
  logBugs(log, (error) => noteCrash(config.dataDir, error))
  const { takePrecedence } = await import('../../base/priority.ts')
  void takePrecedence().catch((error: unknown) =>
    log.debug({ error: String(error) }, 'the peer has the priority of its guests'),
  )
  void holdMount(config.dataDir)
  const { startPeer } = await import('../../start.ts')
  must(await up(config, log, () => startPeer(config, log, read.file), stopped))
  return 0
}

/**
 * Logs uncaught errors. After an uncaught exception the peer's state machines may be inconsistent, so the peer exits,
 * and its guests keep running. An unhandled rejection is only logged: the state machines use no promises, so it comes
 * from an I/O adapter, mostly from a closed connection.
 */
function logBugs(log: Log, noteCrash: (error: unknown) => void): void {
  const stack = (error: unknown): string => String(error instanceof Error ? error.stack : error)
  process.on('unhandledRejection', (error) => log.error({ error: stack(error) }, 'unhandled rejection'))
  process.on('uncaughtException', (error) => {
    log.error({ error: stack(error) }, 'a bug: this peer exits, its guests keep running')
    noteCrash(error)
    exit(1)
  })
}

async function showConfig(session: Session): Promise<number> {
  const { pick } = await import('../../base/config/config.ts')
  const { config, origins } = await session.readConfig()
  const origin = session.has('origin')
  const rows = CONFIG_KEYS.map(({ key }) => ({
    key,
    value: redacted({ [key]: pick(config, key) })[key],
    ...(origin && { origin: origins[key] }),
  }))
  const { format } = session.output
  const shown = origin && format === 'table' ? { ...session.output, format: 'wide' as const } : session.output
  await session.showItem('setting', rows, shown)
  return 0
}

async function validate(session: Session): Promise<number> {
  const config = session.words['file'] ?? session.flags['config']
  const { file = 'the defaults' } = await session.readConfig({ ...session.flags, config })
  session.note(`${file}: ok`)
  return 0
}
