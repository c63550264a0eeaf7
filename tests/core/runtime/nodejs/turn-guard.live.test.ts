import { describe } from 'vitest'
import { turnGuardCases } from './turn-guard-cases.ts'

describe.each([
  ['throw', 'unhandledRejection'],
  ['strict', 'uncaughtException'],
])('--unhandled-rejections=%s', (mode, event) => {
  turnGuardCases(() => [process.execPath, `--unhandled-rejections=${mode}`], event)
})
