/** The loop with which a purge of the package deletes folders, in a mount namespace of its own. It needs root. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import ava from 'ava'

const test = spawnSync('unshare', ['--mount', 'true']).status === 0 ? ava : ava.skip
const POSTRM = readFileSync(join(import.meta.dirname, '../../node/packaging/debian/postrm'), 'utf8')

test('a purge empties a mounted data folder, and spares a file system that is mounted inside it', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-purge-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  const script = `
    set -e
    mkdir data; mount -t tmpfs data data
    mkdir data/nas data/disks; mount -t tmpfs nas data/nas
    touch data/identity.key data/disks/web data/nas/backup
    set +e
    found=data
    ${/for folder in \$found; do[^]*?done/.exec(POSTRM)?.[0]}
    find data`
  const { stdout } = spawnSync('unshare', ['--mount', 'sh', '-c', script], { cwd, encoding: 'utf8' })
  t.is(stdout, 'data\ndata/nas\ndata/nas/backup\n')
})
