/**
 * A conditional change of a decision by a caller other than its owner.
 */
import { OutcomeUnknownError } from '../../errors/errors.ts'
import {
  type DecisionContext,
  decisionSpace,
  type WriteOptions,
  withStoreRetries,
  writeDocument,
} from './conditional-write.ts'
import { type DecisionDocument, decodeDocument } from './decision-document.ts'

const conflictsMax = 200

/**
 * While the decision has an owner, only a change of `requests` survives that owner's next write.
 * @param change returns `undefined` to write nothing. It must recognise its own change, which it sees after a lost response.
 */
export async function updateDecision(
  context: DecisionContext,
  key: string,
  change: (document: DecisionDocument | undefined) => DecisionDocument | undefined,
  options: WriteOptions = {},
): Promise<void> {
  const { runtime, records } = context
  for (let conflict = 0; conflict < conflictsMax; conflict += 1) {
    const stored = await withStoreRetries(runtime, () => records.get(decisionSpace, key))
    const next = change(stored && decodeDocument(key, stored.value))
    if (next === undefined) return
    const written = await writeDocument(context, key, next, stored?.version ?? 'absent', options)
    if (written?.document === next) return
  }
  throw new OutcomeUnknownError(`"${key}" changed ${conflictsMax} times while it was read`)
}
