/**
 * Run by pack-pool.test.ts: ends itself while a worker compresses for a second or two, with code 0 if it waited for
 * that.
 */
import { randomBytes } from 'node:crypto'
import { inWorker } from '../../../storage/files/workers/pack-pool.ts'

const AT_WORK_US = 200_000

await inWorker('compress', { content: randomBytes(1), level: 1 })
/** Of all threads but this one. */
const elsewhere = (): number => timeOf(process.cpuUsage()) - timeOf(process.threadCpuUsage())
const timeOf = ({ user, system }: NodeJS.CpuUsage): number => user + system
const content = randomBytes(8 << 20)
const before = elsewhere()
void inWorker('compress', { content, level: 19 })
while (elsewhere() - before < AT_WORK_US) await new Promise(setImmediate)
const asked = performance.now()
process.on('exit', () => (process.exitCode = performance.now() - asked > 100 ? 0 : 1))
process.exit()
