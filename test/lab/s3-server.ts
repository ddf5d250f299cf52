/** A real S3 server on loopback: rclone, with the buckets in a folder. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { online } from '../guest/online.ts'

export type S3Server = {
  readonly login: { endpoint: string; accessKeyId: string; secretAccessKey: string }
  close(): Promise<void>
}

export async function startS3(folder: string, bucket: string): Promise<S3Server> {
  const program = execFileSync(...online(join(import.meta.dirname, 'rclone.sh'), []), {
    encoding: 'utf8',
  }).trim()
  const accessKeyId = 'AKIDOFTHETEST'
  const secretAccessKey = 'secret-of-the-test'
  mkdirSync(join(folder, bucket), { recursive: true })
  const options = ['--addr', '127.0.0.1:0', '--auth-key', `${accessKeyId},${secretAccessKey}`, '--config', '']
  const server = spawn(program, ['serve', 's3', folder, ...options], { stdio: ['ignore', 'ignore', 'pipe'] })
  const ended = once(server, 'exit')
  let said = ''
  const endpoint = await new Promise<string>((resolve, reject) => {
    server.stderr.on('data', (text: Buffer) => {
      const [url] = /http:\/\/127\.0\.0\.1:\d+/.exec((said = (said + String(text)).slice(-2_000))) ?? []
      if (url !== undefined) resolve(url)
    })
    void ended.then(() => reject(new Error(`rclone has ended: ${said}`)))
  })
  const close = async (): Promise<void> => {
    server.kill('SIGKILL')
    await ended
  }
  return { login: { endpoint, accessKeyId, secretAccessKey }, close }
}
