module light_load

go 1.22
