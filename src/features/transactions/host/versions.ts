/**
 * Definitions by name and version. During a rolling deploy several versions of a name exist side by side. A new transaction
 * uses the highest, and each one ends on the version that it began with.
 */

export interface Versioned {
  readonly name: string
  readonly version: number
}

export class Versions<Definition extends Versioned> {
  /** The highest version first. */
  readonly #byName = new Map<string, readonly Definition[]>()

  /** Replaces the definition with the same name and version, if there is one. */
  set(definition: Definition): void {
    const { name, version } = definition
    const others = this.of(name).filter((other) => other.version !== version)
    this.#byName.set(
      name,
      [...others, definition].sort((a, b) => b.version - a.version),
    )
  }

  get(name: string, version: number | undefined): Definition | undefined {
    return this.of(name).find((definition) => definition.version === version)
  }

  has(name: string): boolean {
    return this.#byName.has(name)
  }

  /** The name must be defined. */
  newest(name: string): Definition {
    return this.of(name)[0] as Definition
  }

  of(name: string): readonly Definition[] {
    return this.#byName.get(name) ?? []
  }

  all(): readonly Definition[] {
    return [...this.#byName.values()].flat()
  }
}
