/**
 * Keeps an action from starting again while it is still in progress. Reconciliation asks for the same proposal on every
 * pass, until the replicated state reflects it.
 */
export class SingleFlight {
  readonly #names = new Set<string>()

  isRunning(name: string): boolean {
    return this.#names.has(name)
  }

  /** Runs `action`, unless an action of that name is in progress. An action is in progress until it calls `done`. */
  run(name: string, action: (done: () => void) => void): void {
    if (this.#names.has(name)) return
    this.#names.add(name)
    action(() => this.#names.delete(name))
  }
}
