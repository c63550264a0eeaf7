export { files } from '../../drivers/files/files.ts'
