/** Keys of SSH in user data. */
import test from 'ava'
import { parse } from 'yaml'
import { keysIn, withSshKeys } from '../../../node/vm/user-data/ssh-keys.ts'

const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl zoë: #1'

test('a cloud-config gets the key, and keeps every byte that it had', (t) => {
  const bodies = [
    '',
    '# only a comment',
    'write_files:\n- path: /a\n  permissions: 0644 # octal\n  content: |\n    ssh_authorized_keys:\n',
    '---\n  packages: [git]\n...\n',
    '{ packages: [git] }\n',
    'ssh_authorized_keys:\n- old\nruncmd: [ls]\n',
    'ssh_authorized_keys:\n    # mine\n    - old',
    'ssh_authorized_keys: [old]\n',
    'ssh_authorized_keys: []\n',
    'ssh_authorized_keys:\nruncmd: [ls]\n',
  ]
  for (const end of ['\n', '\r\n', '\r'])
    for (const body of bodies) {
      const own = `#cloud-config\n${body}`.replaceAll('\n', end)
      const merged = withSshKeys(own, [KEY, KEY])
      if (!('text' in merged)) return t.fail(JSON.stringify(own))
      const read = (text: string): Record<string, unknown> | null =>
        parse(text.replaceAll(end, '\n'), { version: '1.1' }) as Record<string, unknown> | null
      const keys = body.includes('old') ? [KEY, 'old'] : [KEY]
      t.deepEqual(read(merged.text), { ...read(own), ssh_authorized_keys: keys })
      let at = 0
      t.true(own.split('').every((each) => (at = merged.text.indexOf(each, at) + 1) > 0))
      t.like(withSshKeys(merged.text, [KEY]), { text: merged.text })
    }
})

test('a script stays whole, and what cannot take a key is refused', (t) => {
  const script = '#!/bin/sh\necho "é"\n'
  const { text } = withSshKeys(script, [KEY]) as { text: string }
  t.like((parse(text) as object[])[1], { content: script })
  t.like(withSshKeys('#cloud-config\nusers: [{ name: a }]\n', [KEY]), { hasNoDefaultUser: true })
  for (const other of ['{"ignition":{}}', '#cloud-config\nssh_authorized_keys: one\n', '#cloud-config\n- a'])
    t.true('why' in withSshKeys(other, [KEY]))
})

test('only public keys are read, and no refusal repeats a line', (t) => {
  t.deepEqual(keysIn(`# mine\r\n\r\n${KEY}\r\nno-pty ${KEY}`), [KEY, `no-pty ${KEY}`])
  t.like(keysIn('-----BEGIN OPENSSH PRIVATE KEY-----\nsecret'), {
    why: 'this is a private key: give the public one, whose name ends in .pub',
  })
  t.regex(JSON.stringify(keysIn(`${KEY}\nsecret`)), /^(?!.*secret).*line 2/)
  t.true('why' in keysIn('\n'))
})
