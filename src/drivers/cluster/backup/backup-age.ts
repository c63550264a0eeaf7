/**
 * Counts the time between a backup and its restore. The cluster's clock stands still in a backup, so without this an expired
 * record, such as a login code, would be valid again.
 *
 * The operator rewrites the text, and members apply it as it is.
 */
import { toMarkedJson } from '../connection/marked-json.ts'
import { parseLine } from '../state-machine/snapshot.ts'
import type { MachineHeader } from '../state-machine/state.ts'
import { numbersPerMs } from '../state-machine/state-machine.ts'

export type Texts = AsyncIterable<string> | Iterable<string>

interface BackupHeader extends MachineHeader {
  /** The wall clock when the backup began. Backups of 0.4 and earlier lack it. */
  readonly savedAtMs?: number
}

const machineTag = '["machine",'
/** A restore ignores this line. It replaces an expired record, because the last line counts all others. */
const ignoredLine = '["restoring",""]'

/** Adds the time of the backup to the first of a snapshot's texts, which holds the header whole. */
export async function* withSavedAt(texts: Texts, wallMs: number): AsyncGenerator<Uint8Array> {
  const encoder = new TextEncoder()
  const marked = `\n${machineTag}{"savedAtMs":${Math.floor(wallMs)},`
  let isFirst = true
  for await (const text of texts) {
    yield encoder.encode(isFirst ? text.replace(`\n${machineTag}{`, marked) : text)
    isFirst = false
  }
}

/**
 * Takes the backup's age off the expiry and due times of its records. Leases keep their time, which is always safe.
 *
 * It also raises the counter of tokens and versions by the age of the backup's cluster. Without this, two clusters that are
 * restored from one backup, one after the loss of the other, would issue the same tokens.
 */
export async function* agedUntil(texts: Texts, wallMs: number): AsyncGenerator<string> {
  let ageMs = 0
  let timeMs = 0

  function agedHeader({ savedAtMs = wallMs, ...machine }: BackupHeader): MachineHeader {
    ageMs = Math.max(0, Math.floor(wallMs - savedAtMs))
    timeMs = machine.timeMs
    const clusterAgeMs = Math.max(0, Math.floor(wallMs - machine.wallOffsetMs))
    const lastNumber = machine.lastNumber + BigInt(clusterAgeMs) * BigInt(numbersPerMs)
    return { ...machine, lastNumber }
  }

  function aged(text: string): string {
    const hasTimes = ageMs > 0 && /"(endsMs|dueMs)":/.test(text)
    if (!hasTimes && !text.startsWith(machineTag)) return text
    const line = parseLine(text)
    if (line[0] === 'machine') return toMarkedJson(['machine', agedHeader(line[1])])
    if (line[0] !== 'record') return text
    const row = { ...line[1] }
    if (row.dueMs !== undefined) row.dueMs = Math.max(0, row.dueMs - ageMs)
    if (row.endsMs !== undefined) row.endsMs -= ageMs
    const isExpired = row.endsMs !== undefined && row.endsMs <= timeMs
    return isExpired ? ignoredLine : toMarkedJson(['record', row])
  }

  let rest = ''
  for await (const text of texts) {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    yield lines.map((line) => `${aged(line)}\n`).join('')
  }
  yield rest
}
