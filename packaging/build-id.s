/* A GNU build ID that zig-cc.sh fills in and renames: lld discards inputs with the usual name. */
.section .note.build-id, "a", %note
.balign 4
.long 4, 20, 3 /* name size, ID size, NT_GNU_BUILD_ID */
.asciz "GNU"
.zero 20
.section .note.GNU-stack, "", %progbits
