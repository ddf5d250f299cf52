import test from 'ava'
import { cloudConfigFault } from '../../../node/vm/user-data/cloud-config.ts'
import { userDataFor } from '../../../node/vm/user-data/user-data-format.ts'
import { WITHHELD } from '../../../node/vm/user-data/withheld-user-data.ts'

const read: [what: string, written: string, text: string][] = [
  ['cloud-config', '#cloud-config\nusers: []\n', '#cloud-config\nusers: []\n'],
  ['a mark of the byte order', '\uFEFF#cloud-config\n', '#cloud-config\n'],
  ['a space in the first line', '# cloud-config\nusers: []\n', '#cloud-config\n# cloud-config\nusers: []\n'],
  ['no first line', 'users: []\n', '#cloud-config\nusers: []\n'],
  [
    'a comment first',
    '# Ours\n#cloud-config\nusers: []\n',
    '#cloud-config\n# Ours\n#cloud-config\nusers: []\n',
  ],
  ['a script from Windows', '#!/bin/sh\r\ndate\r\n', '#!/bin/sh\ndate\n'],
  ['a script from an old Mac', '#!/bin/sh\rdate\r', '#!/bin/sh\ndate\n'],
  [
    'several parts',
    'Content-Type: multipart/mixed\nMIME-Version: 1.0\n\n',
    'Content-Type: multipart/mixed\nMIME-Version: 1.0\n\n',
  ],
  ['a template', '## template: jinja\n#cloud-config\n', '## template: jinja\n#cloud-config\n'],
  ['nothing', '', ''],
  ['the text of withheld user data', WITHHELD, WITHHELD],
]
for (const [what, written, text] of read) {
  test(`user data with ${what} is read as it is meant`, (t) => t.deepEqual(userDataFor(written), { text }))
}

test('user data that cloud-init would ignore is refused', (t) => {
  for (const written of ['hello', '{"a": 1}', '#c\0l\0o\0']) t.true('why' in userDataFor(written), written)
})

test('cloud-config that cloud-init cannot read is refused with its line', (t) => {
  const head = '#cloud-config\n'
  const rows: [text: string, why: string][] = [
    ['users:\n\t- ada\n', 'line 3 of the user data is not YAML: Tabs are not allowed as indentation'],
    ['- ada\n', 'the user data must be a map of keys to values'],
  ]
  for (const [text, why] of rows) t.is(cloudConfigFault(head + text), why)
  // PyYAML reads these.
  for (const text of ['', 'a: 1\na: 2\n', 'a: [\n1,\n2\n]\n', 'a: x\rb: y\r', 'a: !!binary aGk=\n'])
    t.is(cloudConfigFault(head + text), undefined, text)
  t.is(cloudConfigFault('#!/bin/sh\n\tdate\n'), undefined)
})

const others: [reader: string, text: string][] = [
  ['Talos', 'version: v1alpha1\nmachine:\n  type: worker\n'],
  ['Talos', '---\r\napiVersion: v1alpha1\r\nkind: HostnameConfig\r\nhostname: web\r\n'],
  ['Ignition', '\n{"ignition": {"version": "3.4.0"}}\r\n'],
  ['cloudbase-init', '#ps1_sysnative\r\nSet-Content C:\\hello.txt hi\r\n'],
  ['cloudbase-init', 'rem cmd\r\necho hi\r\n'],
  ['cloudbase-init', '<powershell>\nGet-Date\n</powershell>\n'],
]
test('user data for other programs than cloud-init is passed on as it is', (t) => {
  for (const [reader, text] of others) t.deepEqual(userDataFor(`\uFEFF${text}`), { text, reader })
  t.regex(JSON.stringify(userDataFor('variant: fcos\nversion: 1.5.0\n')), /Butane/)
  for (const text of ['null', '{"ignition": 1}', '[settings]\n'])
    t.regex(JSON.stringify(userDataFor(text)), /--raw-user-data/)
})
