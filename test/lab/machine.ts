/**
 * A namespace of the lab as a machine, with its own host name, /run and resolver. What is started on it inherits its UTS
 * namespace, and is found by that also when it has left for a network namespace of its own, as the router of a network does.
 * All of it ends when this process does, also by SIGKILL.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { ENV } from './namespaces.ts'

export type Output = { readonly code: number; readonly out: string; readonly err: string }

export type Machine = {
  /** The process that holds the machine's mounts and its host name. */
  readonly pid: number
  /** The prefix of a command that runs it there. */
  readonly prefix: readonly string[]
  spawn(...command: string[]): ChildProcessWithoutNullStreams
  /** Runs a shell line to its end. */
  sh(line: string): Promise<Output>
  /** Kills every process and empties /run. Devices and rules of the machine's own network namespace stay. */
  powerCut(): Promise<void>
  close(): Promise<void>
}

const LINE_SECONDS = 120

/** Holds the namespaces. It kills all other processes in them for each line of its input, and at its end. */
const HOLDER = `
trap '' INT TERM HUP PIPE
set -e
echo "$1" >/proc/sys/kernel/hostname
nsenter --net="$2" mount -t sysfs sys /mnt
mount --rbind /sys/fs/cgroup /mnt/fs/cgroup
mount --move /mnt /sys
resolver=$(realpath -m /etc/resolv.conf)
mount -t tmpfs -o mode=755 run /run
echo "nameserver $3" >/run/.resolver
case $resolver in
  /run/*) restore() { install -D -m 644 /run/.resolver "$resolver"; } ;;
  *) restore() { :; }; mount --bind /run/.resolver "$resolver" ;;
esac
set +e
sweep() {
  for round in $(seq 200); do
    found=
    for process in /proc/[0-9]*; do
      [ $process != /proc/$$ ] && [ $process/ns/uts -ef /proc/$$/ns/uts ] && found="$found \${process#/proc/}"
    done
    [ -n "$found" ] || break
    kill -9 $found 2>/dev/null
    sleep 0.01
  done
}
while restore; echo; read line; do sweep; rm -rf --one-file-system /run/*; done
sweep`

export async function openMachine(name: string, namespace: string, resolver: string): Promise<Machine> {
  const network = `/var/run/netns/${namespace}`
  const holder = spawn(
    'unshare',
    ['--uts', '--mount', 'sh', '-c', HOLDER, 'machine', name, network, resolver],
    {
      env: ENV,
      detached: true,
    },
  )
  holder.stdin.on('error', () => {})
  const said = text(holder.stderr)
  const lines = createInterface({ input: holder.stdout })[Symbol.asyncIterator]()
  if ((await lines.next()).done === true) throw new Error(`lab: no machine ${name}: ${await said}`)
  const enter = [`--target=${holder.pid}`, '--uts', '--mount', '--wd', `--net=${network}`]
  const start: Machine['spawn'] = (...command) => spawn('nsenter', [...enter, ...command], { env: ENV })
  return {
    pid: holder.pid as number,
    prefix: ['nsenter', ...enter],
    spawn: start,
    async sh(line) {
      const child = start('timeout', String(LINE_SECONDS), 'sh', '-c', line)
      child.stdin.end()
      const ended = new Promise<number>((resolve) => child.once('close', (code) => resolve(code ?? 128)))
      const [code, out, err] = await Promise.all([ended, text(child.stdout), text(child.stderr)])
      return { code, out, err }
    },
    async powerCut() {
      holder.stdin.write('\n')
      await lines.next()
    },
    async close() {
      holder.stdin.end()
      await said
    },
  }
}
