/**
 * Builds a state from the text of a snapshot or a backup as it arrives, so that the whole text is never in memory and no
 * step takes longer than its piece.
 */
import { CorruptDataError, FormatTooNewError } from '../../../core/errors/errors.ts'
import type { SessionPicture } from '../../../core/protocols/sessions/sessions.ts'
import type { Keyspace } from './keyspace.ts'
import { type Line, parseLine, snapshotFormat } from './snapshot.ts'
import type { MachineHeader } from './state.ts'

export type KeyspaceFactory = (namespace: string) => Keyspace

/** What has been read so far. */
export interface LoadedState {
  machine: MachineHeader | undefined
  /** In the order of the text. */
  readonly keyspaces: Map<string, Keyspace>
  /** The space to which the next record belongs, in the last keyspace. */
  space: string | undefined
  /** The number of lines that were accepted. */
  lines: number
  ended: boolean
  /** The incomplete last line, or the line that was refused. */
  rest: string
}

export interface SnapshotLoader {
  readonly loaded: Readonly<LoadedState>
  /**
   * Takes text that is split at any point. After an error the loader must not be used again.
   * @throws {CorruptDataError} @throws {FormatTooNewError}
   */
  add(text: string): void
  /** @throws {CorruptDataError} The text is incomplete. */
  end(): MachineHeader
}

/** Receives the lines that a snapshot needs, and a backup ignores. */
export interface LocalLines {
  client(session: SessionPicture<string>): void
  restoring(id: string): void
  restoringText(text: string): void
}

export function snapshotLoader(
  createKeyspace: KeyspaceFactory,
  local?: LocalLines,
): SnapshotLoader {
  const loaded: LoadedState = {
    machine: undefined,
    keyspaces: new Map(),
    space: undefined,
    lines: 0,
    ended: false,
    rest: '',
  }
  let current: Keyspace | undefined

  function loadLine(line: Line): void {
    const { space } = loaded
    switch (line[0]) {
      case 'machine':
        loaded.machine = line[1]
        break
      case 'client':
        local?.client(line[1])
        break
      case 'restoring':
        local?.restoring(line[1])
        break
      case 'restoring-text':
        local?.restoringText(line[1])
        break
      case 'keyspace':
        current = createKeyspace(line[1])
        loaded.keyspaces.delete(line[1])
        loaded.keyspaces.set(line[1], current)
        loaded.space = undefined
        break
      case 'lease':
        current?.leases.load(line[1])
        break
      case 'session':
        current?.registry.load({ sessions: [line[1]], entries: [] })
        break
      case 'entry':
        current?.registry.load({ sessions: [], entries: [line[1]] })
        break
      case 'space':
        loaded.space = line[1]
        break
      case 'record':
        if (space !== undefined) current?.records.load({ space, rows: [line[1]], additions: [] })
        break
      case 'addition':
        if (space !== undefined) current?.records.load({ space, rows: [], additions: [line[1]] })
        break
      default:
        throw new CorruptDataError(`a snapshot with a line "${String(line[0])}"`)
    }
  }

  function accept(text: string): void {
    loaded.rest = `${text}\n`
    if (loaded.ended) throw new CorruptDataError('a snapshot that goes on after its end')
    const line = parseLine(text)
    if (loaded.lines === 0) requireFormat(line)
    else if (line[0] !== 'end') loadLine(line)
    else if (line[1] === loaded.lines) loaded.ended = true
    else throw new CorruptDataError(`a snapshot of ${loaded.lines} lines that counts ${line[1]}`)
    loaded.lines += 1
    loaded.rest = ''
  }

  return {
    loaded,
    add(text) {
      const parts = text.split('\n')
      const last = parts.pop() ?? ''
      for (const part of parts) accept(loaded.rest + part)
      loaded.rest += last
    },
    end() {
      if (loaded.rest !== '') accept(loaded.rest)
      if (!loaded.ended) throw new CorruptDataError('a snapshot without its end')
      if (loaded.machine !== undefined) return loaded.machine
      throw new CorruptDataError('a snapshot without its machine')
    },
  }
}

/** @throws {CorruptDataError} @throws {FormatTooNewError} */
export function requireFormat([tag, format]: Line): void {
  if (tag !== 'holdfast-cluster') throw new CorruptDataError('not a snapshot of this machine')
  if (format === snapshotFormat) return
  throw new FormatTooNewError(
    `a snapshot of format ${format}; this version knows ${snapshotFormat}`,
  )
}
