import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import test from 'ava'

const FLAGS = ['--no-sparkplug', '--no-maglev', '--heap-growing-percent=10', '--allow-natives-syntax']

/** Whether a function that runs once for each of 500 pieces of bulk gets the baseline compiler, in a process with a peer's flags. */
async function isCompiled(pieceBytes: number): Promise<boolean> {
  const program = `
    const { noteBulk } = await import(process.argv[1])
    const work = new Function('piece', 'let sum = 0;' + 'sum += piece.bytes;'.repeat(500) + 'return sum')
    for (let n = 0; n < 500; n++) {
      noteBulk(${pieceBytes})
      work({ bytes: n })
    }
    console.log(%ActiveTierIsSparkplug(work))`
  const { stdout } = await promisify(execFile)(process.execPath, [
    ...FLAGS,
    // On a busy machine, the compiler's own thread may not finish before the program ends.
    '--no-concurrent-sparkplug',
    '--input-type=module',
    '-e',
    program,
    import.meta.resolve('../../protocols/engine-flags.ts'),
  ])
  return stdout.trim() === 'true'
}

test('the work for each chunk is compiled early in a transfer, but not during a trickle', async (t) => {
  t.true(await isCompiled(256 * 1024))
  t.false(await isCompiled(100))
})
