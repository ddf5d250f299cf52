/** The commands that destroy something, and need files, an editor, a second mesh or a stopped peer. */
export const ON_REAL_MACHINES = [
  'vm edit',
  'vm transfer',
  'image export',
  'logout',
  'recovery-key create',
  'recovery-key set',
  'recovery-key revoke',
  'driver check',
  'raft snapshot restore',
  'raft recover',
  'peer replace',
  'recover',
]
