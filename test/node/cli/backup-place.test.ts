import test from 'ava'
import { looksRemote } from '../../../node/base/remote-paths.ts'
import { simulated } from '../../pairs/simulated.ts'

test('an empty place does not mean the current folder', (t) =>
  simulated(async (stage) => {
    const { code, err } = await stage.type({ peer: 'harbour-1' }, ['vm', 'backup', 'till', '--to', ''])
    t.is(code, 2)
    t.regex(err, /the repository's name is empty/)
  }))

const REMOTE = [
  'nas:backups',
  'nas:/tank/backups',
  'nas:',
  'n:backups',
  '10.0.0.12:backups',
  '[fd00::1]:backups',
  'ana@nas.example:backups',
  'sftp:ana@nas:/backups',
  'rclone:box:backups',
  's3:acme/godwit',
  'smb://nas/share',
  'ssh+git://nas/share',
  '//nas/share',
  String.raw`\\nas\share`,
  String.raw`\nasshare`,
  String.raw`Z:\backups`,
]

test('a path on another machine is told from a local one', (t) => {
  for (const path of REMOTE) t.true(looksRemote(path), path)
  for (const path of [
    'backups',
    './nas:backups',
    '/root/nas:backups',
    'old/a:b',
    'log-2026-12-24T08:00:00',
    '-',
  ])
    t.false(looksRemote(path), path)
})

test('no command writes to a local folder in place of another machine', (t) =>
  simulated(async (stage) => {
    const type = (line: string) => stage.type({ peer: 'harbour-1' }, line.split(' '))
    await type('vm create till --image guest')
    for (const line of [
      'vm backup till --to nas:backups --every 1d',
      'vm backup till --to //nas/share',
      'backup restore nas:backups till --yes',
      'vm files till --from nas:backups ls /',
      'vm files till get /etc --to nas:etc',
      'vm export till nas:till',
      'image export guest ana@nas:guest.raw',
      'raft snapshot save nas:mesh.snapshot',
    ]) {
      const { code, err } = await type(line)
      t.is(code, 2, line)
      t.regex(err, /names another machine.*mount the share.*local path, write \//s, line)
    }
    const { err } = await type('vm backup till --to smb://ana:hunter2@nas/share')
    t.regex(err, /mount the share/)
    t.notRegex(err, /hunter2/)

    // A repository that exists under such a name stays in reach by its path.
    t.like(await type('vm backup till --to ./nas:backups --plain'), { code: 0 })
    t.regex((await type('backup list ./nas:backups')).out, /till/)
  }))
