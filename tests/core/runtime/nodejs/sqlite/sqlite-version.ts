import { DatabaseSync } from 'node:sqlite'
import { vi } from 'vitest'

/** Until it is disposed, `node:sqlite` of this thread reports that version, or is missing. */
export function withSqliteVersion(version: string | undefined): Disposable {
  class OtherVersion extends DatabaseSync {
    constructor(path: string) {
      super(path)
      this.function('sqlite_version', () => String(version))
    }
  }
  const library = version === undefined ? undefined : { DatabaseSync: OtherVersion }
  const { getBuiltinModule } = process
  return vi
    .spyOn(process, 'getBuiltinModule')
    .mockImplementation((name) => (name === 'node:sqlite' ? library : getBuiltinModule(name)))
}
