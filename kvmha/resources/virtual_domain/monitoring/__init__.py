"""What a monitor loads only for a guest that is not plainly well, or at a greater depth."""
