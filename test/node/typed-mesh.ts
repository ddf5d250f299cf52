/** A simulated mesh at whose peers a test types command lines. */
import assert from 'node:assert/strict'
import { Terminals } from '../../simulator/terminals.ts'
import { Mesh } from './mesh.ts'

export class TypedMesh extends Mesh {
  readonly #terminals = new Terminals(this.world)

  /** The files with secrets that the commands have written, by their paths. */
  get files(): Map<string, string> {
    return this.#terminals.files
  }

  /** Returns what the command has printed, and fails unless it exits with `code`. */
  async type(line: string, at = 'aa-1', code = 0, stdin = ''): Promise<string> {
    const typing = this.#terminals.type(this.host(at), line.split(' '), stdin)
    const ran = await this.#terminals.drive(typing, this.world.nowMs + 600_000, () => {})
    assert.equal(ran.code, code, `${line}\n${ran.err}${ran.out}`)
    return ran.err + ran.out
  }
}
