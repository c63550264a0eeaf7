export {
  type Console,
  type ConsoleOptions,
  type ConsoleView,
  consoleOf,
  type ProcessView,
} from '../../../features/console.ts'
