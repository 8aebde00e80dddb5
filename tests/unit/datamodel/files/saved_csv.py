"""CSV that an import and the console must read alike."""

# The numbers of one file, and their values.
ONE_READING = [
    (["1.250", "2.500,5"], ["1250", "2500.5"]),
    (["1.250", "7", "0,5", "1,250"], ["1250", "7", "0.5", "1.25"]),
    (["1.250", "1.000.000"], ["1250", "1000000"]),
    (["-1,250", "2,500.5"], ["-1250", "2500.5"]),
    (["1.250", "0.125", "1,250"], ["1.25", "0.125", "1250"]),
    (["1,250", "1.5E+3"], ["1250", "1500"]),
    (["1\u202f250", "1'251", "\u22122,5", "1E2"], ["1250", "1251", "-2.5", "100"]),
]

# Each has one item: the number 1 as `id`, "a" as `text`, and "Lund, SE" as `city`.
HEADERS = [
    ',id,text,city\n0,1,a,"Lund, SE"\n',  # pandas
    ',,id,text,city\n7,0,1,a,"Lund, SE"\n',  # pandas, with an index of two levels
    '"","id","text","city"\n"1",1,"a","Lund, SE"\n',  # R's write.csv
    '"";"id";"text";"city"\n"1";1;"a";"Lund, SE"\n',  # R's write.csv2
    "\tid\ttext\tcity\n0\t1\ta\tLund, SE\n",
    'id, text, city\n1, a, "Lund, SE"\n',
    'id, text, city,\n1,a, "Lund, SE",\n',
    '"id", "text", "city"\n1, "a", "Lund, SE"\n',
    " id ;text ; city\u00a0\n1;a;Lund, SE\n",
]
