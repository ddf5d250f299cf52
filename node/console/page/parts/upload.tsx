/** Uploads an ISO file or a disk image from the browser's machine, and imports it. */
import { useState } from 'preact/hooks'
import { part } from '../../../base/phrases.ts'
import { imageNameOf } from '../../../cli/iso-name.ts'
import type { Values } from '../../model/orders.ts'
import { setup } from '../state/mesh.ts'
import { type Run, startTask } from '../state/runs.ts'
import { OrderLines, Progress } from './command.tsx'
import { Fields } from './fields.tsx'
import { Bar } from './layout.tsx'

/** @param onDone Called with the name of the new image. */
export function Upload({ onDone }: { onDone?: (name: string) => void }) {
  const [file, setFile] = useState<File>()
  const [values, setValues] = useState<Values>({})
  const [run, setRun] = useState<Run>()
  const order = { command: 'image import', values: { ...values, path: '-' } } as const
  const { exit, receivedBytes = 0 } = run?.state.value ?? {}
  const choose = (chosen: File | undefined): void => {
    const name = imageNameOf(chosen?.name ?? '', setup().nameLengthMax)
    setFile(chosen)
    setRun(undefined)
    setValues({ name: /\.iso$/i.test(chosen?.name ?? '') ? name : name.replace(/(\.\w+)?\.iso$/, '') })
  }
  const send = async (): Promise<void> => {
    const started = startTask([order], file)
    setRun(started)
    if ((await started.ended).exit === 0) onDone?.(String(values['name']).trim())
  }
  return (
    <div class="upload stack">
      <input
        type="file"
        aria-label="File to upload"
        disabled={exit === null}
        onChange={({ currentTarget }) => choose(currentTarget.files?.[0])}
      />
      {file && exit !== null && exit !== 0 && (
        <>
          <Fields command="image import" names="name checksum replace" values={values} onChange={setValues} />
          <OrderLines orders={[order]} />
          <button type="button" class="button main" onClick={() => void send()}>
            Upload
          </button>
        </>
      )}
      {file && exit === null && (
        <>
          <Bar share={receivedBytes / file.size} />
          <small>
            {part(receivedBytes, file.size)}. Keep this browser tab open until the upload has ended.
          </small>
        </>
      )}
      {run && <Progress run={run} />}
    </div>
  )
}
