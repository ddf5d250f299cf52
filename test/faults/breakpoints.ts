/**
 * Where a peer can be halted in the middle of a move: edits of its source, made while it is loaded (launcher.mjs), call `atStep` with the
 * name of the step that comes next. Names are of effects, of QEMU's commands and of files, so that they outlive most changes of the code.
 */
import type { Bug } from '../../simulator/planted/planted.ts'

export const BREAKPOINTS: Pick<Bug, 'id' | 'edits'> = {
  id: 'breakpoints',
  edits: {
    'node/features/moves/host/outbound.ts': [
      [`#perform(effect: SourceEffect): void {`, `#perform(effect: SourceEffect): void {\natStep(effect)\n`],
    ],
    'node/features/moves/host/inbound.ts': [
      [
        `#perform(effect: DestinationEffect): void {`,
        `#perform(effect: DestinationEffect): void {\natStep(effect)\n`,
      ],
    ],
    // Only a guest's QEMU has a socket.
    'node/drivers/qemu/qmp.ts': [
      [
        `if (socket.destroyed) return Promise.reject(`,
        `if (typeof to === 'string') atStep(command)\nif (socket.destroyed) return Promise.reject(`,
      ],
      [
        `return {\n execute,`,
        `if (typeof to === 'string') atStep.connected?.(to, execute)\nreturn {\n execute,`,
      ],
    ],
    'node/drivers/common/machine-folder.ts': [
      [
        `const $changed = $folder.file('machine.json.new')`,
        `atStep('change record')\nconst $changed = $folder.file('machine.json.new')`,
      ],
    ],
  },
}
