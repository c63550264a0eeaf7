/**
 * The namespace that Keyv writes into its store. `clear()` does not say which instance calls it, so a second instance with
 * another namespace is refused. Each instance adds one listener before it sets the namespace, and none when it
 * changes it. Keyv 6 reads the namespace first, which tells its listener from one of the application.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'

export interface KeyvNamespace {
  get(): string | undefined
  set(next: string | undefined): void
  onListener(isKeyv5: boolean): void
}

export function createKeyvNamespace(name: string): KeyvNamespace {
  let current: string | undefined
  let isUsed = false
  let instances = 0
  return {
    get() {
      isUsed = true
      return current
    },
    set(next) {
      if (instances > 1 && next !== current) {
        throw new ConfigurationError(
          `the Keyv store "${name}" already serves a Keyv instance with another namespace, and they would clear each other's entries; call keyvStore() once for each instance`,
        )
      }
      isUsed = true
      current = next
    },
    onListener(isKeyv5) {
      // The first listener of Keyv 5 looks like one of the application, so it is counted with the second.
      if (isUsed) instances += isKeyv5 ? 2 : 1
    },
  }
}
