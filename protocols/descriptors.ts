/**
 * Keeps child processes from inheriting descriptors that were not given to them. Node opens its own files with
 * close-on-exec, but LevelDB does not, so every child of a peer could write to the peer's store. Node can neither set
 * that flag nor close descriptors between fork and exec, so Perl closes them and then becomes the program.
 */
import type { SpawnOptions } from 'node:child_process'
import { accessSync, closeSync, constants, existsSync, openSync, readSync } from 'node:fs'
import { resolve } from 'node:path'

/** Every Debian has it. On a host without it, only the keepers of guests close descriptors (keeper.ts). */
const PERL = '/usr/bin/perl'

/** Has the arguments COUNT PROGRAM ARGUMENT..., and keeps the first COUNT descriptors. */
const CLOSER = [
  'my $count = shift;',
  'delete $ENV{PERL_BADLANG};',
  'opendir my $all, "/proc/self/fd";',
  'my @open = grep $_ >= $count, readdir $all;',
  'closedir $all;',
  'for (@open) { open my $file, "<&=", $_ }',
  'exec { $ARGV[0] } @ARGV;',
  'print STDERR "$ARGV[0]: $!\\n";',
  'exit 127',
].join(' ')

/** Linux reads this much of a script to find its interpreter. */
const FIRST_LINE_BYTES = 256

/**
 * Returns the arguments for `spawn` or `spawnSync` with which the program gets only the descriptors in `stdio`. Its
 * process id, arguments and environment are those of a direct start.
 */
export function closingOthers<const Options extends SpawnOptions>(
  program: string,
  args: readonly string[],
  options: Options,
): [program: string, args: readonly string[], options: Options] {
  // A program that cannot start is left to Node, which reports the reason as an error with a code.
  if (!existsSync(PERL) || !canStart(program, options)) return [program, args, options]
  const count = Math.max(3, Array.isArray(options.stdio) ? options.stdio.length : 0)
  // Perl would warn of a locale that the host lacks.
  const env = { ...(options.env ?? process.env), PERL_BADLANG: '0' }
  return [PERL, ['-e', CLOSER, String(count), program, ...args], { ...options, env }]
}

function canStart(program: string, { cwd = '.', env = process.env }: SpawnOptions): boolean {
  const folders = program.includes('/') ? [''] : (env['PATH'] ?? '/usr/bin:/bin').split(':')
  const paths = folders.map((folder) => resolve(String(cwd), folder, program))
  return paths.some((path) => existsSync(path) && isRunnable(path))
}

function isRunnable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    const interpreter = /^#![ \t]*([^ \t\n]+)/.exec(beginningOf(path))?.[1]
    return interpreter === undefined || existsSync(interpreter)
  } catch {
    return false
  }
}

function beginningOf(path: string): string {
  const bytes = Buffer.alloc(FIRST_LINE_BYTES)
  const file = openSync(path, 'r')
  try {
    return bytes.toString('utf8', 0, readSync(file, bytes))
  } finally {
    closeSync(file)
  }
}
