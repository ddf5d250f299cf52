/** `godwit signer`: the keys whose signatures sites ask for. */
import type { Command } from '../command.ts'

export const SIGNER_COMMANDS: readonly Command[] = [
  {
    name: 'signer create',
    isLocal: true,
    summary: 'Make a key to sign commands with, and print its public key',
    about:
      'Put the public key under `signers` in the configuration of every host of a site. An Ed25519 key of OpenSSH does as well.',
    arguments: [
      { name: 'file', summary: 'a new file for the key; FILE.pub gets the public key', file: 'written' },
    ],
    examples: [['signer create release.key', 'then add --sign-with release.key to commands']],
    ending: { otherwise: 'the key was created; the line above is its public part' },
    async run(session) {
      const { createKey } = await import('../credentials/signing-key.ts')
      const made = createKey(session.io, session.word('file'))
      if (session.isText) session.io.out(`${made.key}\n`)
      else await session.showItem('signer-key', made)
      return 0
    },
  },
  {
    name: 'signer list',
    aliases: ['ls'],
    summary: 'List the signers that sites name',
    examples: [['signer list', 'with the hosts that lack a key of their site']],
    lists: true,
    timeout: '10s',
    method: 'signer.list',
    kind: 'signer',
  },
]
