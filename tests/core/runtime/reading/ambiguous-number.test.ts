import { expect, it } from 'vitest'
import { unambiguousForms } from '../../../../src/core/runtime/reading/ambiguous-number.ts'
import { parseRuleValue } from '../../../../src/features/rules/value-text.ts'
import { positiveNumber } from '../../../../src/tools/cli/command-line/value-kinds.ts'

it.each([
  ['1.000', '1000 or 1'],
  ['250.500', '250500 or 250.5'],
  ['1.125', '1125 or 1.1250'],
])('%s is no number for a command', (text, forms) => {
  expect([parseRuleValue(text), positiveNumber.parse(text)]).toEqual([text, undefined])
  expect(unambiguousForms(text)).toBe(forms)
})

it.each(['0.125', '1.5', '1.1250', '1000', '1000.125'])('%s is a number', (text) => {
  expect([parseRuleValue(text), positiveNumber.parse(text)]).toEqual([Number(text), Number(text)])
})
