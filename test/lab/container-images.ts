/** Images of containers for tests. All need root. */
import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { built } from '../guest/server-image.ts'

/**
 * A source for `image import` and skopeo: Debian with PostgreSQL and BusyBox. It keeps its data in /var/lib/postgresql/data, trusts
 * every client, and has its version in /version.
 */
export const databaseImage = async (version: 1 | 2): Promise<string> =>
  `oci-archive:${await built('container-debian', 'tar', ['database'])}:${version}`

/** As `databaseImage`, with nginx, PHP's FPM on port 9000, and cron. */
export const webImage = async (version: 1 | 2): Promise<string> =>
  `oci-archive:${await built('container-debian', 'tar', ['web'])}:${version}`

/** The tar of a Debian with systemd, which asks for an address on eth0. */
export const systemRoot = (): Promise<string> => built('container-debian', 'tar', ['system'])

type Extras = {
  /** Content by path. All are executable. */
  readonly files?: Readonly<Record<string, string>>
  /** Flags of `umoci config`, such as `--config.user=app`. */
  readonly config?: readonly string[]
  /** Changes the tree before it is packed. */
  readonly change?: (root: string) => void
}

/** Of the package busybox-static. */
const BUSYBOX = '/bin/busybox'
const COMMAND = ['sh', '-c', 'trap "exit 0" TERM; echo started; sleep 1000000 & wait']

/** A tree with BusyBox, and the user `app` (1000), who owns /var/lib/app. */
export function busyboxRoot(root: string, { change, files }: Extras = {}): void {
  const all = {
    'etc/passwd': 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/var/lib/app:/bin/sh\n',
    'etc/group': 'root:x:0:\nstaff:x:50:app\napp:x:1000:\n',
    'var/lib/app/seed': 'from the image\n',
    ...files,
  }
  for (const folder of ['bin', 'sbin', 'root', 'tmp']) mkdirSync(join(root, folder), { recursive: true })
  for (const [path, content] of Object.entries(all)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), content, { mode: 0o755 })
  }
  copyFileSync(BUSYBOX, join(root, BUSYBOX))
  execFileSync('chroot', [root, BUSYBOX, '--install', '-s', '/bin'])
  symlinkSync(BUSYBOX, join(root, 'sbin/init'))
  execFileSync('sh', ['-ec', 'chmod 1777 tmp; chown -R 1000:1000 var/lib/app'], { cwd: root })
  change?.(root)
}

/** Writes an OCI archive of `busyboxRoot`. Its command prints `started`, and waits for SIGTERM. @returns A source for `image import` */
export function busyboxImage(file: string, extras: Extras = {}): string {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-busybox-'))
  const run = (program: string, ...words: string[]): unknown => execFileSync(program, words, { cwd })
  try {
    busyboxRoot(join(cwd, 'root'), extras)
    run('tar', '--xattrs', '-C', 'root', '-cf', 'layer.tar', '.')
    run('umoci', 'init', '--layout', 'oci')
    run('umoci', 'new', '--image', 'oci:latest')
    run('umoci', 'raw', 'add-layer', '--image', 'oci:latest', 'layer.tar')
    for (const flags of [COMMAND.map((word) => `--config.cmd=${word}`), extras.config ?? []])
      run('umoci', 'config', '--image', 'oci:latest', ...flags)
    run('tar', '-C', 'oci', '-cf', file, '.')
    return `oci-archive:${file}`
  } finally {
    rmSync(cwd, { recursive: true, force: true })
  }
}
