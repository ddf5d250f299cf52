/** Parts of the package's postrm: how it resets GRUB, and how a purge deletes folders. The test of the purge needs root. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import ava, { type ExecutionContext } from 'ava'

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

/** Runs the part of postrm for GRUB on a host that runs kernel 6.10.0. Functions stand for the programs that know or change the host. */
function removeGrubSettings(t: ExecutionContext, action: string, kernels: string, updateStatus = 0) {
  const cwd = mkdtempSync(join(tmpdir(), 'godwit-purge-'))
  t.teardown(() => rmSync(cwd, { recursive: true }))
  writeFileSync(join(cwd, 'godwit.cfg'), 'GRUB_DEFAULT=saved\n')
  const script = `
    set -e
    uname() { echo 6.10.0; }
    linux-version() { if [ "$1" = list ]; then printf '%s\\n' ${kernels}; else sort -V; fi; }
    update-grub() { echo "update-grub reads [$(ls)]"; return ${updateStatus}; }
    GRUB=godwit.cfg
    ${/^GRUB=.*\n([^]*?^fi)$/m.exec(POSTRM)?.[1]}`
  const { status, stderr } = spawnSync('bash', ['-c', script, 'postrm', action], { cwd, encoding: 'utf8' })
  return { status, stderr, isKept: existsSync(join(cwd, 'godwit.cfg')) }
}

for (const action of ['remove', 'purge'])
  ava(`${action} lets GRUB boot the newest kernel again, if that kernel runs`, (t) => {
    const expected = { status: 0, stderr: 'update-grub reads []\n', isKept: false }
    t.deepEqual(removeGrubSettings(t, action, '6.10.0 6.9.0'), expected)
  })

ava("a removal keeps GRUB's settings while a newer kernel does not run, and says so", (t) => {
  const { stderr, ...rest } = removeGrubSettings(t, 'remove', '6.11.0 6.10.0')
  t.deepEqual(rest, { status: 0, isKept: true })
  t.regex(stderr, /^godwit: kept godwit\.cfg, because the newest kernel does not run.*\n$/)
})

ava("an upgrade keeps GRUB's settings", (t) => {
  t.deepEqual(removeGrubSettings(t, 'upgrade', '6.10.0'), { status: 0, stderr: '', isKept: true })
})

ava('a failure of update-grub is reported, and does not stop the removal', (t) => {
  const { status, stderr } = removeGrubSettings(t, 'remove', '6.10.0', 1)
  t.is(status, 0)
  t.regex(stderr, /update-grub has failed/)
})
