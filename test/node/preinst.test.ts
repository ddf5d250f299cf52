/** The Debian package's preinst, with a stand-in for the installed `godwit`. test/upgrade/baseline.test.ts has the real one. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { BASELINE_LEVEL } from '../../protocols/features.ts'

const PREINST = join(import.meta.dirname, '../../node/packaging/debian/preinst')
const GODWIT = `#!/bin/sh
[ -n "$GROUPS_LISTED" ] || exit 5
if [ "$2" = list ]; then printf 'GROUP ROLE LEVEL\\n%s\\n' "$GROUPS_LISTED"; else echo "heron of $4"; exit 4; fi
`

/** Runs preinst beside a peer that lists these groups. Without any, the peer is stopped. */
function preinst(
  action: string,
  groups: readonly string[],
  env = {},
): { status: number | null; stderr: string } {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-preinst-'))
  try {
    writeFileSync(join(folder, 'godwit'), GODWIT, { mode: 0o755 })
    const all = { PATH: `${folder}:/usr/bin:/bin`, GROUPS_LISTED: groups.join('\n'), ...env }
    const { status, stderr } = spawnSync('sh', [PREINST, action], { env: all, encoding: 'utf8' })
    return { status, stderr }
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const MESH = `mesh leader ${BASELINE_LEVEL}`
const OLD_SITE = `site/hill follower ${BASELINE_LEVEL - 1}`
const PASSED = { status: 0, stderr: '' }

test('the package does not replace a running peer of a group below the baseline, and names its members', (t) => {
  const { status, stderr } = preinst('upgrade', [MESH, OLD_SITE])
  t.is(status, 1)
  t.regex(stderr, /group site\/hill is below feature level 45.*\nheron of site\/hill\n/)
  t.notRegex(stderr, /group mesh/)
  t.is(preinst('upgrade', ['mesh leader 7']).status, 1)
})

test("the package replaces a stopped peer, and one with only a copy of another site's log below the baseline", (t) => {
  t.deepEqual(preinst('upgrade', []), PASSED)
  t.deepEqual(preinst('upgrade', [MESH, 'site/hill leader 100', 'site/isle copy 39']), PASSED)
})

test('a first installation, and a release that a fleet of hosts keeps, ask no peer', (t) => {
  t.deepEqual(preinst('install', [OLD_SITE]), PASSED)
  t.deepEqual(preinst('upgrade', [OLD_SITE], { GODWIT_KEEP: '1' }), PASSED)
})
