import { describe } from 'vitest'
import { tools } from '../../../package/toolchains.ts'
import { turnGuardCases } from './turn-guard-cases.ts'

describe('Bun', () => turnGuardCases(() => [tools.bun(), '--no-install']))
describe('Deno', () => turnGuardCases(() => [tools.deno(), 'run', '--allow-all', '--cached-only']))
