/**
 * The rules of the runs that release 0.5 or an earlier one began, and of their forks. They guess from the source text of functions
 * and from the size of numbers. They decide nothing for any other run.
 */
import type {
  CallbackKind,
  ConvertedMember,
  InputFacts,
  InputVerdict,
  RunRules,
} from '../rule-types.ts'

const strings = /'[^'\n]*'|"[^"\n]*"/g
const declarations = /\b(?:const|let|var)\b[^=;\n]*=/g
const assignment = /[^=!<>]=(?![=>])|\+\+|--|\bdelete\b/
const mutation = /\.(?:abort|add|assign|clear|pop|push|set|shift|splice|unshift)\(/
const call = /[\w$)\].]\(|\bawait\b/

const sourceOf = (code: object): string => Function.prototype.toString.call(code)

function classifyCallback(callback: object): CallbackKind {
  const code = sourceOf(callback).replace(strings, '0').replace(declarations, '')
  if (assignment.test(code) || mutation.test(code)) return 'changes'
  return call.test(code) || code.includes('[native code]') ? 'calls' : 'converts'
}

/** By how many powers of ten parsing brings a number closer to the one that the function got. */
function gainOf({ got, passed, parsed }: ConvertedMember): number {
  if (typeof got !== 'number' || typeof passed !== 'number' || typeof parsed !== 'number') return 0
  const gain = Math.abs(Math.log10(passed / got)) - Math.abs(Math.log10(parsed / got))
  return Number.isFinite(gain) ? gain : 0
}

function judgeInput({ converted, hasPassedOn, expected }: InputFacts): InputVerdict {
  if (hasPassedOn) return 'parsed'
  if (expected === 'raw') return converted.some((one) => gainOf(one) < -1) ? 'ambiguous' : 'raw'
  const looksRaw = (one: ConvertedMember): boolean =>
    one.restoresInput || (expected !== 'parsed' && gainOf(one) > 1)
  return converted.length > 0 && converted.every(looksRaw) ? 'ambiguous' : 'parsed'
}

export const rulesUntil05: RunRules = {
  classifyCallback,
  defersConverters: true,
  describeStep: sourceOf,
  mayContinue: (workflowFunction) => sourceOf(workflowFunction).includes('continueAsNew'),
  judgeInput,
}
