import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { readHistory } from '../../../../../src/testing/verification/formats/history-file.ts'
import { paired } from '../../../../../src/testing/verification/formats/recorded.ts'
import {
  casRegisterMeaning,
  keyValueMeaning,
  translated,
} from '../../../../../src/testing/verification/formats/translate.ts'
import type { Verdict } from '../../../../../src/testing/verification/history.ts'
import { checkLinearizability } from '../../../../../src/testing/verification/linearizability/checker.ts'
import { perKey } from '../../../../../src/testing/verification/linearizability/per-key.ts'
import { keyValue } from '../../../../../src/testing/verification/models/key-value.ts'
import { casRegister } from '../../../../../src/testing/verification/models/register.ts'

const file = (name: string): Buffer => readFileSync(new URL(name, import.meta.url))
const histories: Readonly<Record<string, string>> = JSON.parse(
  gunzipSync(file('histories.json.gz')).toString(),
)
const verdicts: Readonly<Record<string, Verdict>> = JSON.parse(file('verdicts.json').toString())

function verdictOf(name: string): Verdict {
  const isLog = name.endsWith('.log')
  const recorded = paired(readHistory([histories[name] ?? ''], isLog ? 'jepsen-log' : 'kv-text'))
  const { verdict } = isLog
    ? checkLinearizability(
        translated(recorded, casRegisterMeaning, { failedCas: 'observed' }).operations,
        perKey(casRegister()),
      )
    : checkLinearizability(translated(recorded, keyValueMeaning).operations, perKey(keyValue('')))
  return verdict
}

describe("the verdicts stated in Porcupine's tests", () => {
  it('102 Jepsen logs of etcd', () => {
    const logs = Object.keys(verdicts).filter((name) => name.endsWith('.log'))
    expect(logs).toHaveLength(102)
    for (const name of logs) expect(verdictOf(name), name).toBe(verdicts[name])
  })

  const keyed = Object.keys(verdicts).filter((name) => name.endsWith('.txt'))
  it.each(keyed)('%s', (name) => {
    expect(verdictOf(name)).toBe(verdicts[name])
  })

  it('negative control: one answer changed, and a history that was right is not', () => {
    const right = histories['c10-ok.txt'] ?? ''
    const wrong = right.replace(/(:type :ok, :f :get, :key "\d+", :value "x \d)/, '$19')
    expect(wrong).not.toBe(right)
    const recorded = paired(readHistory([wrong], 'kv-text'))
    const { operations } = translated(recorded, keyValueMeaning)
    expect(checkLinearizability(operations, perKey(keyValue(''))).verdict).toBe('violation')
  })
})
