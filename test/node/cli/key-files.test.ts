import fs, { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { createKey, keyInFile } from '../../../node/cli/credentials/signing-key.ts'
import { GodwitError, nextStep } from '../../../protocols/errors.ts'

const io = { cwd: mkdtempSync(join(tmpdir(), 'godwit-keys-')), env: {} }
test.after.always(() => rmSync(io.cwd, { recursive: true }))

test('a key is read with any line end, indentation or encoding', (t) => {
  const { key } = createKey(io, 'clean.key')
  const text = readFileSync(join(io.cwd, 'clean.key'), 'utf8')
  const forms = {
    crlf: text.replaceAll('\n', '\r\n'),
    cr: text.replaceAll('\n', '\r'),
    indented: `\n${text.replaceAll(/^/gm, '    ')}`,
    spaced: text.replaceAll('\n', ' \n\n'),
    utf16: Buffer.from(`\uFEFF${text}`, 'utf16le'),
  }
  for (const [name, content] of Object.entries(forms)) {
    writeFileSync(join(io.cwd, name), content)
    const read = keyInFile(io, name)
    t.is(`ssh-ed25519 ${read.key}`, key, name)
    t.truthy(read.secret, name)
  }
})

test('a key that is empty or cut off is called so', (t) => {
  createKey(io, 'whole.key')
  for (const length of [0, 60]) {
    writeFileSync(join(io.cwd, 'cut'), readFileSync(join(io.cwd, 'whole.key')).subarray(0, length))
    t.throws(() => keyInFile(io, 'cut'), { message: /cut is empty or cut off/ })
  }
})

test('a key that cannot be written whole leaves no file', (t) => {
  // The name of the public key is too long for the file system, so only the private key can be written.
  const name = 'k'.repeat(254)
  t.throws(() => createKey(io, name), { message: /ENAMETOOLONG/ })
  t.false(existsSync(join(io.cwd, name)))
})

test.serial('a key on a full disk is DISK_FULL, without advice about images', (t) => {
  const write = fs.writeFileSync
  const use = (writer: typeof write): void => {
    fs.writeFileSync = writer
    syncBuiltinESMExports()
  }
  t.teardown(() => use(write))
  use(() => write('/dev/full', 'key'))
  const { failure } = t.throws(() => createKey(io, 'full.key'), { instanceOf: GodwitError })
  t.is(failure.code, 'DISK_FULL')
  t.regex(nextStep(failure) ?? '', /^free space on that disk/)
})
