/**
 * Keeps an action from starting again while it is still in progress. Reconciliation asks for the same proposal at every look,
 * until agreed state shows it.
 */
export class SingleFlight {
  readonly #names = new Set<string>()

  isRunning(name: string): boolean {
    return this.#names.has(name)
  }

  /** Runs `action`, unless one of that name is in progress: it is until `done` is called. */
  run(name: string, action: (done: () => void) => void): void {
    if (this.#names.has(name)) return
    this.#names.add(name)
    action(() => this.#names.delete(name))
  }
}
